{{- /* Refuses values that are missing or do not fit together. values.schema.json checks each value on its own. */}}

{{- $name := include "tenure.name" . }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" $name) }}
  {{- $rule := "must start with a letter, and have at most 40 lowercase letters, digits and hyphens" }}
  {{- fail (printf "choose another release name or fullnameOverride: %q %s" $name $rule) }}
{{- end }}
{{- if not .Values.image.repository }}
  {{- fail "set image.repository: no image is published, so build deploy/Containerfile and push it to your registry" }}
{{- end }}
{{- if regexMatch "[:@][^/]*$" .Values.image.repository }}
  {{- fail "move the tag or digest from image.repository to image.tag" }}
{{- end }}
{{- range $label, $_ := include "tenure.labels" (list . "member") | fromYaml }}
  {{- if hasKey ($.Values.podLabels | default dict) $label }}
    {{- fail (printf "remove %s from podLabels: the chart selects its pods by this label" $label) }}
  {{- end }}
{{- end }}

{{- /* With these sizes, members cannot work at all. */}}
{{- $quota := int64 .Values.quotaMiB }}
{{- with ((.Values.resources).limits).memory }}
  {{- if lt (include "tenure.mebibytes" . | int64) (mul 2 $quota | min 64) }}
    {{- $advice := printf "raise resources.limits.memory to %sMi" (include "tenure.memoryNeeded" $) }}
    {{- fail (printf "a memory limit of %v is too low for a quota of %d MiB: %s" . $quota $advice) }}
  {{- end }}
{{- end }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) }}
{{- $size := include "tenure.claimSize" (list . (printf "data-%s-0" $name) .Values.storage) }}
{{- if lt (include "tenure.mebibytes" $size | int64) (add $quota 256) }}
  {{- $advice := empty $claim | ternary "raise storage.size" "expand the members' claims" }}
  {{- fail (printf "a volume of %s cannot hold a quota of %d MiB and 256 MiB of other files: %s, or lower quotaMiB" $size $quota $advice) }}
{{- end }}
{{- if and .Values.strictSizes (not .Values.allowUndersized) }}
  {{- with include "tenure.undersized" . }}
    {{- fail (printf "a full store would not fit. Lower quotaMiB, unset strictSizes, or fix this:%s" .) }}
  {{- end }}
{{- end }}

{{- with .Values.backup.upload }}
  {{- if and .destination (not .image) }}
    {{- fail "set backup.upload.image to an image with rclone" }}
  {{- end }}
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
{{- if (.Values.witness).enabled }}
  {{- $_ := set $logins "witness.login" (.Values.witness.login | default dict) }}
{{- end }}

{{- range $key, $login := $logins }}
  {{- if and $login.certificateSecret (not $.Values.tls.secret) }}
    {{- fail (printf "%s.certificateSecret needs tls.secret" $key) }}
  {{- end }}
  {{- if and $.Values.tls.secret $.Values.tls.requireClientCertificates (not $login.certificateSecret) }}
    {{- fail (printf "set %s.certificateSecret, because tls.requireClientCertificates is true" $key) }}
  {{- end }}
{{- end }}

{{- if not (or .Values.tls.secret .Values.allowPlainHttp) }}
  {{- $risk := "let every pod read and change all data. If your own network policies choose the clients, also set" }}
  {{- fail (printf "set tls.secret, or set allowPlainHttp to %s networkPolicy.allowClients=false" $risk) }}
{{- end }}
