{{- /*
Pods may found a cluster only while this ConfigMap is absent. Helm creates it after the job has seen
the cluster serve. As a hook, it outlasts rollbacks and `helm uninstall`, and needs no rights for pods.
*/}}
{{- if not (include "quorate.isFounded" .) }}
{{- $events := "post-install,post-upgrade" }}
{{- $command := include "quorate.script" (list . "founding") }}
{{ include "quorate.job" (dict "root" . "name" "founding" "events" $events "weight" 0 "retries" 6 "command" $command) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list . "-founded") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-weight: "1"
data:
  founded: "true"
{{- end }}
