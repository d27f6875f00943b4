{{/* What the pods of servers and jobs share. */}}
{{- define "quorate.pod" -}}
serviceAccountName: {{ .Release.Name | quote }}
automountServiceAccountToken: false
# A Service named etcd would otherwise set variables that look like flags.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $name, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $name }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.container" -}}
name: quorate
image: {{ quote .Values.image }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The command that runs a file of scripts/. Takes the context, and the task. */}}
{{- define "quorate.script" -}}
{{- $root := first . -}}
- bash
- -c
- |
  {{- $root.Files.Get "scripts/common.sh" | nindent 2 }}
  {{- $root.Files.Get (printf "scripts/%s-%s.sh" $root.Values.mode (last .)) | trim | nindent 2 }}
- {{ last . }}
{{- end }}

{{- define "quorate.peerFlags" -}}
--peer-cert-file=/etc/quorate/peer/tls.crt --peer-key-file=/etc/quorate/peer/tls.key --peer-trusted-ca-file=/etc/quorate/peer/ca.crt
{{- end }}

{{/* Also lets commands under `kubectl exec` find the cluster. Nothing here depends on the number of replicas. */}}
{{- define "quorate.env" -}}
{{- $domain := include "quorate.domain" . -}}
- {name: CLUSTER, value: {{ quote .Release.Name }}}
- {name: DOMAIN, value: {{ $domain }}}
- name: FOUNDED
  valueFrom:
    configMapKeyRef: {name: {{ .Release.Name }}-founded, key: founded, optional: true}
{{- $addresses := list }}
{{- if eq .Values.mode "sql" }}
{{- range until 3 }}
{{- $addresses = append $addresses (printf "%s-%d.%s:5480" $.Release.Name . $domain) }}
{{- end }}
- name: PEER_TLS
  value: {{ include "quorate.peerFlags" . }}
- name: ADMIN
  value: --peer-address={{ join "," $addresses }} {{ include "quorate.peerFlags" . }}
- name: QUORATE_SQL_URL
  value: postgres://postgres@{{ include "quorate.host" . }}/postgres?sslmode=verify-full&sslrootcert=/etc/quorate/server/ca.crt
- name: PGPASSWORD
  valueFrom:
    secretKeyRef: {name: {{ include "quorate.passwordSecret" . | quote }}, key: password}
{{- else }}
{{- range until 3 }}
{{- $addresses = append $addresses (printf "https://%s-%d.%s:2379" $.Release.Name . $domain) }}
{{- end }}
- {name: QUORATE_ENDPOINTS, value: {{ join "," $addresses | quote }}}
- {name: QUORATE_CACERT, value: /etc/quorate/server/ca.crt}
- {name: QUORATE_CERT, value: /etc/quorate/root/tls.crt}
- {name: QUORATE_KEY, value: /etc/quorate/root/tls.key}
{{- end }}
{{- end }}

{{/* Whole directories, because Kubernetes renews no file that is mounted alone. */}}
{{- define "quorate.mounts" -}}
- {name: tmp, mountPath: /tmp}
{{- range $role, $_ := include "quorate.certificates" . | fromYaml }}
- {name: {{ $role }}, mountPath: /etc/quorate/{{ $role }}, readOnly: true}
{{- end }}
{{- end }}

{{- define "quorate.volumes" -}}
- {name: tmp, emptyDir: {}}
{{- range $role, $_ := include "quorate.certificates" . | fromYaml }}
- name: {{ $role }}
  secret: {secretName: {{ include "quorate.tlsSecret" (list $ $role) | quote }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{/* A hook. Takes a dictionary of root, name, events, weight, retries and command. */}}
{{- define "quorate.job" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list .root (print "-" .name)) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ .events }}
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: {{ .retries }}
  template:
    metadata:
      labels: {{ merge (include "quorate.labels" .root | fromYaml) .root.Values.podLabels | toJson }}
      annotations: {{ toJson .root.Values.podAnnotations }}
    spec:
      {{- include "quorate.pod" .root | nindent 6 }}
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers:
        - {{ include "quorate.container" .root | indent 10 | trim }}
          command: {{- .command | nindent 12 }}
          env:
            {{- include "quorate.env" .root | nindent 12 }}
            - {name: REPLICAS, value: {{ quote .root.Values.replicas }}}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          volumeMounts: {{- include "quorate.mounts" .root | nindent 12 }}
      volumes: {{- include "quorate.volumes" .root | nindent 8 }}
{{- end }}
