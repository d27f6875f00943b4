{{/* The data lies below the volume's root, which belongs to root and can have lost+found. */}}
{{- define "quorate.flags.sql" -}}
- --data-dir=/var/lib/quorate/data
- --advertise-address=$(POD).$(DOMAIN):5480
- --sql-address={{ .Values.listenAddress }}:5432
- --peer-address={{ .Values.listenAddress }}:5480
- --http-address={{ .Values.listenAddress }}:5481
- --password-file=/etc/quorate/password/password
- --memory={{ div (include "quorate.memoryMiB" .) 2 }}MiB
- --drain-delay={{ .Values.sql.drainDelaySeconds }}s
- --drain-timeout={{ .Values.sql.drainTimeoutSeconds }}s
{{- with .Values.sql.locale }}
- {{ print "--locale=" . | quote }}
{{- end }}
{{- with .Values.sql.holdFormatLevel }}
- --hold-format-level={{ . }}
{{- end }}
{{- if .Values.sql.accessRules }}
- --hba-file=/etc/quorate/access/pg_hba.conf
{{- end }}
{{- if .Values.backups.keySecret }}
- --backup-key-file=$(BACKUP_KEY)
{{- end }}
{{- end }}

{{- define "quorate.flags.store" -}}
- --advertise-client-urls=https://$(POD).$(DOMAIN):2379
- --listen-client-urls=https://{{ .Values.listenAddress }}:2379
- --listen-peer-urls=https://{{ .Values.listenAddress }}:2380
- --listen-metrics-urls=http://{{ .Values.listenAddress }}:2381
- --trusted-ca-file=/etc/quorate/root/ca.crt
- --client-cert-auth
- --peer-client-cert-auth
- --auto-compaction-retention={{ .Values.store.compactionRetention }}
{{- range $name, $value := include "quorate.backups" . | fromYaml }}
- {{ printf "--backup-%s=%s" $name $value | quote }}
{{- end }}
{{- end }}
