{{- /* Refuses values that are missing or do not fit together. values.schema.json checks each value on its own. */}}
{{- $name := include "tenure.name" . }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" $name) }}
  {{- $rule := "must start with a letter, and have at most 40 lowercase letters, digits and hyphens" }}
  {{- fail (printf "choose another release name or fullnameOverride: %q %s" $name $rule) }}
{{- end }}
{{- if not .Values.image.repository }}
  {{- fail "set image.repository: no image is published, so build deploy/Containerfile and push it to your registry" }}
{{- end }}

{{- $logins := dict "login" .Values.login }}
{{- if .Values.agent.enabled }}
  {{- $_ := set $logins "agent.login" .Values.agent.login }}
  {{- if not .Values.agent.tokenSecret }}
    {{- fail "set agent.tokenSecret to a secret with the keys admin, read, app and sessions" }}
  {{- end }}
  {{- if not (or .Values.agent.tlsSecret .Values.agent.allowPlainHttp) }}
    {{- fail "set agent.tlsSecret, or set agent.allowPlainHttp to send tokens without encryption" }}
  {{- end }}
{{- end }}

{{- range $key, $login := $logins }}
  {{- if and $login.certificateSecret (not $.Values.tls.secret) }}
    {{- fail (printf "%s.certificateSecret needs tls.secret" $key) }}
  {{- end }}
  {{- if and $.Values.tls.secret $.Values.tls.requireClientCertificates (not $login.certificateSecret) }}
    {{- fail (printf "set %s.certificateSecret, because tls.requireClientCertificates is true" $key) }}
  {{- end }}
{{- end }}
