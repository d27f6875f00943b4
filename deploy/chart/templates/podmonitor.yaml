{{- if .Values.podMonitor.enabled }}
{{- $isSql := eq .Values.mode "sql" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{ merge (include "quorate.metadata" (list . "") | fromYaml) (pick .Values.podMonitor "labels") | toJson }}
spec:
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      {{- if $isSql }}
      scheme: https
      tlsConfig:
        serverName: {{ include "quorate.host" . }}
        ca:
          secret: {name: {{ include "quorate.tlsSecret" (list . "server") | quote }}, key: ca.crt}
      {{- end }}
      # The alerts and dashboards expect these labels.
      relabelings:
        - {targetLabel: job, replacement: {{ ternary "quorate-sql" "quorate" $isSql }}}
        - {targetLabel: cluster, replacement: {{ .Release.Namespace }}/{{ .Release.Name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
