{{/* The names, labels and addresses of a release. */}}

{{/* If a parent chart gives this one an alias, that is .Chart.Name. So a release can have several clusters. */}}
{{- define "tenure.name" -}}
{{- $usual := contains .Chart.Name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) -}}
{{ .Values.fullnameOverride | default $usual }}
{{- end }}

{{/* Takes (list $ COMPONENT). The labels contain no version, because selectors and claim templates cannot change. */}}
{{- define "tenure.labels" -}}
app.kubernetes.io/name: {{ (first .).Chart.Name | quote }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Takes (list $ SUFFIX COMPONENT). */}}
{{- define "tenure.metadata" -}}
{{- $ := first . -}}
name: "{{ include "tenure.name" $ }}{{ index . 1 }}"
namespace: {{ $.Release.Namespace | quote }}
labels: {{- include "tenure.labels" (list $ (last .)) | nindent 2 }}
{{- end }}

{{/* On each node. A witness serves one cluster, so releases do not share the directory. */}}
{{- define "tenure.witnessDirectory" -}}
/run/tenure-witness/{{ .Release.Namespace }}/{{ include "tenure.name" . }}
{{- end }}

{{- define "tenure.scheme" -}}
{{ if .Values.tls.secret }}https{{ else }}http{{ end }}
{{- end }}

{{/* Takes (list $ POD PORT). */}}
{{- define "tenure.url" -}}
{{- $ := first . -}}
{{ include "tenure.scheme" $ }}://{{ index . 1 }}.{{ include "tenure.name" $ }}-members.{{ $.Release.Namespace }}.svc.
{{- $.Values.clusterDomain }}:{{ last . }}
{{- end }}

{{- define "tenure.peerUrl" -}}
{{ include "tenure.url" (list . "$(TENURE_NAME)" 2380) }}
{{- end }}

{{- define "tenure.endpoints" -}}
{{- range $n := until (int .Values.members) }}
{{- if $n }},{{ end }}{{ include "tenure.url" (list $ (printf "%s-%d" (include "tenure.name" $) $n) 2379) }}
{{- end }}
{{- end }}

{{- define "tenure.initialCluster" -}}
{{- range $n := until (int .Values.members) }}
{{- $pod := printf "%s-%d" (include "tenure.name" $) $n }}
{{- if $n }},{{ end }}{{ $pod }}={{ include "tenure.url" (list $ $pod 2380) }}
{{- end }}
{{- end }}
