{{- if and (eq .Values.mode "sql") (not .Values.sql.passwordSecret) }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace (include "quorate.passwordSecret" .) }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list . "-password") | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  password: {{ dig "data" "password" (randAlphaNum 32 | b64enc) $stored | quote }}
{{- end }}
