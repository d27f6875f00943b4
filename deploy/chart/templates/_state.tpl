{{/* What the chart has recorded before. Empty at first, and under `helm template`. */}}
{{- define "quorate.previous" -}}
{{ (lookup "v1" "ConfigMap" .Release.Namespace .Release.Name).data | default dict | toJson }}
{{- end }}

{{- define "quorate.isFounded" -}}
{{ if lookup "v1" "ConfigMap" .Release.Namespace (print .Release.Name "-founded") }}true{{ end }}
{{- end }}

{{- define "quorate.memoryMiB" -}}
{{- $bytes := dict "M" 1e6 "G" 1e9 "T" 1e12 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $unit := get $bytes (regexFind "[A-Za-z]+$" .Values.memory) }}
{{- divf (mulf (regexFind "^[0-9.]+" .Values.memory) $unit) 1048576 | int }}
{{- end }}

{{/* The options of backups that are set. They end the names of both settings and flags. */}}
{{- define "quorate.backups" -}}
{{- $options := pick .Values.backups "to" "interval" "keep" }}
{{- range $name, $value := set $options "recipients" (join "," .Values.backups.recipients) }}
{{- if $value }}
{{ $name }}: {{ quote $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* The settings for ALTER SYSTEM, as text. */}}
{{- define "quorate.settings" -}}
{{- $settings := dict }}
{{- range $name, $value := .Values.sql.settings }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $settings $name (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- end }}
{{- range $name, $value := include "quorate.backups" . | fromYaml }}
{{- $_ := set $settings (print "quorate.backup_" $name) $value }}
{{- end }}
{{- toJson $settings }}
{{- end }}
