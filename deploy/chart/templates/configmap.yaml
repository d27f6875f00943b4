apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  # It describes the volumes, which also outlast the release.
  annotations: {helm.sh/resource-policy: keep}
data:
  mode: {{ .Values.mode }}
  clusterDomain: {{ quote .Values.clusterDomain }}
  replicas: {{ quote .Values.replicas }}
