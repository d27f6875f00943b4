{{- define "quorate.domain" -}}
{{ .Release.Name }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "quorate.host" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The servers, without the pods of jobs. */}}
{{- define "quorate.selector" -}}
{{ include "quorate.labels" . }}
app.kubernetes.io/component: {{ .Values.mode }}
{{- end }}

{{/* Takes the context, and the end of the object's name. */}}
{{- define "quorate.metadata" -}}
{{- $root := first . -}}
name: {{ print $root.Release.Name (last .) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{- include "quorate.labels" $root | nindent 2 }}
{{- end }}

{{- define "quorate.ports" -}}
{{- if eq .Values.mode "sql" -}}
{client: 5432, peer: 5480, metrics: 5481}
{{- else -}}
{client: 2379, peer: 2380, metrics: 2381}
{{- end }}
{{- end }}

{{- define "quorate.passwordSecret" -}}
{{ .Values.sql.passwordSecret | default (print .Release.Name "-password") }}
{{- end }}

{{/* Takes the context, and peer, server or root. */}}
{{- define "quorate.tlsSecret" -}}
{{- $root := first . }}
{{- if eq $root.Values.tls.source "secrets" }}
{{- get $root.Values.tls.secrets (last .) | required (print "set tls.secrets." (last .)) }}
{{- else }}
{{- $root.Release.Name }}-{{ last . }}
{{- end }}
{{- end }}

{{/* Peers have their own authority, so that no client can pose as one. Wildcards let the cluster grow. */}}
{{- define "quorate.certificates" -}}
{{- $pods := print "*." (include "quorate.domain" .) }}
{{- $short := print .Release.Name "." .Release.Namespace }}
{{- $names := list $pods (include "quorate.host" .) (print $short ".svc") $short .Release.Name "localhost" }}
{{- $addresses := list }}
{{- range .Values.tls.extraNames }}
{{- if regexMatch "^[0-9.]+$|:" . }}
{{- $addresses = append $addresses . }}
{{- else }}
{{- $names = append $names . }}
{{- end }}
{{- end -}}
peer:
  authority: peer-ca
  commonName: quorate peer
  names: {{ list $pods | toJson }}
server:
  authority: ca
  commonName: quorate server
  names: {{ toJson $names }}
  {{- with $addresses }}
  addresses: {{ toJson . }}
  {{- end }}
{{- if eq .Values.mode "store" }}
root:
  authority: ca
  commonName: root
  names: []
{{- end }}
{{- end }}
