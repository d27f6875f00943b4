apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  # Also in a large cluster, any two pods may hold the majority of a range.
  maxUnavailable: 1
  {{- /* An upgrade with --reuse-values lacks the defaults of new values. */}}
  unhealthyPodEvictionPolicy: {{ .Values.unhealthyPodEvictionPolicy | default "IfHealthyBudget" }}
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
