{{- if eq .Values.tls.source "certManager" }}
{{- $labels := include "quorate.labels" . | fromYaml | toJson }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "quorate.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- range list "-ca" "-peer-ca" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "quorate.metadata" (list $ .) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $.Release.Name }}{{ . }}
  duration: 87600h
  # With a new key, the pods would stop trusting each other.
  privateKey: {rotationPolicy: Never}
  issuerRef: {name: {{ $.Release.Name }}-self-signed}
  secretName: {{ $.Release.Name }}{{ . }}
  secretTemplate: {labels: {{ $labels }}}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "quorate.metadata" (list $ .) | nindent 2 }}
spec:
  ca: {secretName: {{ $.Release.Name }}{{ . }}}
{{- end }}
{{- range $role, $wanted := include "quorate.certificates" . | fromYaml }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "quorate.metadata" (list $ (print "-" $role)) | nindent 2 }}
spec:
  commonName: {{ $wanted.commonName }}
  {{- with $wanted.names }}
  dnsNames: {{ toJson . }}
  {{- end }}
  {{- with $wanted.addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, key encipherment, server auth, client auth]
  # The renewal comes before the doctor's warning at 30 days.
  duration: 2880h
  issuerRef: {name: {{ $.Release.Name }}-{{ $wanted.authority }}}
  secretName: {{ $.Release.Name }}-{{ $role }}
  secretTemplate: {labels: {{ $labels }}}
{{- end }}
{{- end }}
