{{/* The parts that all pods share. They meet the Pod Security level "restricted", but witness.yaml adds some that do not. */}}

{{/* Takes (list $ COMPONENT). */}}
{{- define "tenure.podMetadata" -}}
labels: {{- include "tenure.labels" . | nindent 2 }}
  {{- with (first .).Values.podLabels }}{{ toYaml . | nindent 2 }}{{ end }}
  {{- /* With this label, the steps of a restore delete only the pods that still have to be replaced. */}}
  {{- if and (first .).Values.maintenance (eq (last .) "member") }}
  tenure-maintenance: "true"
  {{- end }}
annotations: {{ toJson (first .).Values.podAnnotations }}
{{- end }}

{{/* Takes (list $ COMPONENT). */}}
{{- define "tenure.jobMetadata" -}}
{{- $values := (first .).Values -}}
labels: {{ merge (include "tenure.labels" . | fromYaml) ($values.jobLabels | default dict) ($values.podLabels | default dict) | toJson }}
annotations: {{ merge dict ($values.jobAnnotations | default dict) ($values.podAnnotations | default dict) | toJson }}
{{- end }}

{{/* Takes (list $ TOLERATION…). Kubernetes uses the first toleration that matches. The user's have priority only if they have a key. */}}
{{- define "tenure.pod" -}}
{{- $ := first . -}}
automountServiceAccountToken: false
{{- /* A service named tenure would set variables such as TENURE_PORT, and the program reads TENURE_… as its flags. */}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  fsGroupChangePolicy: OnRootMismatch
  {{- range $key, $id := $.Values.podSecurityContext }}
  {{- if $id }}
  {{ $key }}: {{ int64 $id }}
  {{- end }}
  {{- end }}
{{- with $.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick $.Values "nodeSelector" "priorityClassName" "serviceAccountName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- $withKey := list }}
{{- $withoutKey := list }}
{{- range $.Values.tolerations }}
  {{- if .key }}{{ $withKey = append $withKey . }}{{ else }}{{ $withoutKey = append $withoutKey . }}{{ end }}
{{- end }}
{{- with empty (rest .) | ternary $.Values.tolerations (concat $withKey (rest .) $withoutKey) }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* Takes (list $ IMAGE). */}}
{{- define "tenure.container" -}}
image: {{ last . | quote }}
imagePullPolicy: {{ (first .).Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "tenure.smallResources" -}}
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {memory: 128Mi}
{{- end }}

{{/* Continues a YAML list with the items of a value, such as extraEnv. */}}
{{- define "tenure.items" -}}
{{ with . }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* The first process of a container ignores SIGTERM unless it has a handler. */}}
{{- define "tenure.idle" -}}
command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
{{- end }}

{{/* Takes the settings of a volume. */}}
{{- define "tenure.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ .size }}}}
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The variables with which `tenure` connects to the cluster. Takes (list $ LOGIN), as do the next two templates. */}}
{{- define "tenure.clientEnv" -}}
{{- $ := first . -}}
- {name: TENURE_ENDPOINTS, value: {{ include "tenure.endpoints" $ | quote }}}
{{- if $.Values.tls.secret }}
- {name: TENURE_CACERT, value: /etc/tenure/client/ca.crt}
{{- end }}
{{- if (last .).certificateSecret }}
- {name: TENURE_CERT, value: /etc/tenure/client/tls.crt}
- {name: TENURE_CERT_KEY, value: /etc/tenure/client/tls.key}
{{- end }}
{{- with (last .).passwordSecret }}
- {name: TENURE_USER, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: username}}}
- {name: TENURE_PASSWORD, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: password}}}
{{- end }}
{{- end }}

{{- define "tenure.clientMount" -}}
{{- if (first .).Values.tls.secret -}}
- {name: client, mountPath: /etc/tenure/client, readOnly: true}
{{- end }}
{{- end }}

{{/* From the members' secret, clients get only the CA. */}}
{{- define "tenure.clientVolume" -}}
{{- if (first .).Values.tls.secret -}}
- name: client
  projected:
    defaultMode: 0440
    sources:
      - secret: {name: {{ quote (first .).Values.tls.secret }}, items: [{key: ca.crt, path: ca.crt}]}
      {{- with (last .).certificateSecret }}
      - secret: {name: {{ quote . }}, items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]}
      {{- end }}
{{- end }}
{{- end }}
