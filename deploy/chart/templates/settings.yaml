{{- /* The ConfigMap records what the job has applied, so that a later one can reset it. */}}
{{- $settings := include "quorate.settings" . | fromJson }}
{{- $applied := (lookup "v1" "ConfigMap" .Release.Namespace (print .Release.Name "-settings")).data | default dict }}
{{- if and (eq .Values.mode "sql") (ne (toJson $settings) (toJson $applied)) }}
{{- /* quorate.backup_to ends first and begins last, so that no backup lacks its encryption. */}}
{{- $command := list "quorate" "sql" "shell" }}
{{- range keys $applied | sortAlpha | reverse }}
{{- if not (hasKey $settings .) }}
{{- $command = concat $command (list "-c" (print "ALTER SYSTEM RESET " .)) }}
{{- end }}
{{- end }}
{{- range $name, $value := $settings }}
{{- $text := $value | replace "'" "''" | squote }}
{{- /* In quotes, a list of schemas would be one name. */}}
{{- if and (eq $name "search_path") $value }}
{{- $text = $value }}
{{- end }}
{{- $command = concat $command (list "-c" (printf "ALTER SYSTEM SET %s = %s" $name (replace "$" "$$" $text))) }}
{{- end }}
{{- $events := "post-install,post-upgrade" }}
{{ include "quorate.job" (dict "root" . "name" "settings" "events" $events "weight" 2 "retries" 4 "command" (toYaml $command)) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list . "-settings") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-weight: "3"
data: {{ toJson $settings }}
{{- end }}
