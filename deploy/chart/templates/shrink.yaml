{{- /*
Takes pods out of the cluster before Kubernetes deletes them. Other upgrades skip this, so that they
can repair a cluster that is down. A rollback renders nothing anew, so it always has to look.
*/}}
{{- $shrinks := gt (int (include "quorate.previous" . | fromJson).replicas) (int .Values.replicas) }}
{{- $events := ternary "pre-upgrade,pre-rollback" "pre-rollback" $shrinks }}
{{- $command := include "quorate.script" (list . "shrink") }}
{{ include "quorate.job" (dict "root" . "name" "shrink" "events" $events "weight" 0 "retries" 2 "command" $command) }}
