{{- /* Refuses what values.schema.json cannot see. */}}
{{- $replicas := int .Values.replicas }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,49}$" .Release.Name) }}
{{- fail "the release's name must begin with a letter, and have at most 50 characters and no dot" }}
{{- end }}
{{- if lt (include "quorate.memoryMiB" . | int) 256 }}
{{- fail "memory must be at least 256Mi" }}
{{- end }}
{{- if eq .Values.mode "store" }}
{{- if lt $replicas 3 }}
{{- fail "the store needs at least 3 replicas" }}
{{- end }}
{{- range list "accessRules" "settings" "passwordSecret" "holdFormatLevel" }}
{{- if get $.Values.sql . }}
{{- fail (printf "sql.%s needs mode=sql" .) }}
{{- end }}
{{- end }}
{{- else if .Values.store.restoreFrom }}
{{- fail "store.restoreFrom needs mode=store. Restore a database with `quorate sql restore`" }}
{{- end }}

{{- $step := "set sql.holdFormatLevel=0 with the image of 0.5.0, wait for that rollout, and then change the image" }}
{{- if has (int .Values.sql.holdFormatLevel) (list 1 2) }}
{{- fail (print "sql.holdFormatLevel must be 0, or at least 3: " $step) }}
{{- end }}
{{- /* The first new pod would not become ready while the others hold the level, so the rollout would stop. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $running := first .spec.template.spec.containers }}
{{- if and (ne $running.image $.Values.image) (regexMatch "--hold-format-level[= ][12]( |$)" (join " " $running.args)) }}
{{- fail (print "the running pods hold a format level below 3: " $step) }}
{{- end }}
{{- end }}

{{- with include "quorate.previous" . | fromJson }}
{{- if or (ne .mode $.Values.mode) (ne .clusterDomain $.Values.clusterDomain) }}
{{- fail (printf "this cluster has mode=%s and clusterDomain=%s, which cannot change" .mode .clusterDomain) }}
{{- end }}
{{- if ne (int .replicas) $replicas }}
{{- if or $.Release.IsInstall (not (include "quorate.isFounded" $)) }}
{{- fail (printf "keep replicas=%s until the cluster runs, or delete the cluster with its volumes and ConfigMaps" .replicas) }}
{{- end }}
{{- end }}
{{- range untilStep (int .replicas) $replicas 1 }}
{{- $claim := printf "data-%s-%d" $.Release.Name . }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- fail (printf "a removed pod cannot return with its old volume: kubectl delete pvc %s" $claim) }}
{{- end }}
{{- end }}
{{- end }}
