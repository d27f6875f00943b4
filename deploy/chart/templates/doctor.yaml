{{- $command := ternary (list "bash" "-c" "quorate sql doctor $ADMIN") (list "quorate" "doctor") (eq .Values.mode "sql") }}
{{ include "quorate.job" (dict "root" . "name" "doctor" "events" "test" "weight" 0 "retries" 0 "command" (toYaml $command)) }}
