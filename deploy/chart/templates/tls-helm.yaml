{{- /* Helm signs a certificate only if its Secret is missing, or its names or its authority have changed. */}}
{{- if eq .Values.tls.source "helm" }}
{{- $authorities := dict }}
{{- range list "ca" "peer-ca" }}
{{- $name := print $.Release.Name "-" . }}
{{- $authority := "" }}
{{- with (lookup "v1" "Secret" $.Release.Namespace $name).data }}
{{- $authority = buildCustomCert (get . "tls.crt") (get . "tls.key") }}
{{- else }}
{{- $authority = genCA $name 3650 }}
{{- end }}
{{- $_ := set $authorities . $authority }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "quorate.metadata" (list $ (print "-" .)) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  tls.crt: {{ b64enc $authority.Cert }}
  tls.key: {{ b64enc $authority.Key }}
{{- end }}

{{- range $role, $wanted := include "quorate.certificates" . | fromYaml }}
{{- $authority := get $authorities $wanted.authority }}
{{- $request := print (toJson $wanted) $authority.Cert | sha256sum }}
{{- $stored := lookup "v1" "Secret" $.Release.Namespace (print $.Release.Name "-" $role) }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "quorate.metadata" (list $ (print "-" $role)) | nindent 2 }}
  annotations: {quorate/request: {{ quote $request }}}
{{- if eq $request (dig "metadata" "annotations" "quorate/request" "" $stored) }}
data: {{ toJson $stored.data }}
{{- else }}
{{- $signed := genSignedCert $wanted.commonName ($wanted.addresses | default list) $wanted.names 730 $authority }}
data:
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $signed.Cert }}
  tls.key: {{ b64enc $signed.Key }}
{{- end }}
{{- end }}
{{- end }}
