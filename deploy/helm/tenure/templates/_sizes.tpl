{{/* How much memory and disk space the quota needs. */}}

{{/* Converts a quantity of Kubernetes, such as 1.5Gi, to MiB. */}}
{{- define "tenure.mebibytes" -}}
{{- $bytes := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := toString . | regexFind "[A-Za-z]*$" -}}
{{ divf (mulf (toString . | trimSuffix $unit) (get $bytes $unit)) 1048576 | int64 }}
{{- end }}

{{/* Takes (list $ CLAIM STORAGE). An existing claim counts, because it can have been expanded. */}}
{{- define "tenure.claimSize" -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" (first .).Release.Namespace (index . 1) -}}
{{ dig "spec" "resources" "requests" "storage" (last .).size $claim }}
{{- end }}

{{/* Takes (list $ CLAIM STORAGE). The size of a claim that Helm manages. It can grow, but Kubernetes refuses to shrink it. */}}
{{- define "tenure.ownClaimSize" -}}
{{- $current := include "tenure.claimSize" . }}
{{- $wanted := (last .).size }}
{{- gt (include "tenure.mebibytes" $current | int64) (include "tenure.mebibytes" $wanted | int64) | ternary $current $wanted }}
{{- end }}

{{/* Takes (list $ CLAIM STORAGE). */}}
{{- define "tenure.ownClaim" -}}
{{ include "tenure.claim" (dict "size" (include "tenure.ownClaimSize" .) "className" (last .).className) }}
{{- end }}

{{/*
Not empty if the chart is rendered for a cluster that it cannot read, as under Argo CD. An upgrade then looks like an installation.
Plain `helm template` knows no kinds of objects. An upgrade lists nothing, because its user may lack that permission.
*/}}
{{- define "tenure.mayBeUpgrade" -}}
{{- if and (.Capabilities.APIVersions.Has "apps/v1/StatefulSet") (not (include "tenure.running" .)) }}
  {{- if not (lookup "apps/v1" "StatefulSet" .Release.Namespace "") }}yes{{ end }}
{{- end }}
{{- end }}

{{/* The members' resources, as JSON. An upgrade does not raise the default request, because the pods might no longer fit their nodes. */}}
{{- define "tenure.resources" -}}
{{- $resources := .Values.resources | default dict | deepCopy }}
{{- if kindIs "invalid" ($resources.requests).memory }}
  {{- $_ := set $resources "requests" (omit ($resources.requests | default dict) "memory") }}
  {{- $running := include "tenure.running" . | fromYaml }}
  {{- $default := empty (include "tenure.mayBeUpgrade" .) | ternary (mul 3 .Values.quotaMiB) 512 }}
  {{- with empty $running | ternary (printf "%dMi" $default) $running.memoryRequest }}
    {{- $limit := ($resources.limits).memory | default . }}
    {{- $fits := le (include "tenure.mebibytes" . | int64) (include "tenure.mebibytes" $limit | int64) }}
    {{- $_ := set $resources.requests "memory" (ternary . $limit $fits) }}
  {{- end }}
{{- end }}
{{- toJson $resources }}
{{- end }}

{{/*
The memory limit in MiB that a full store needs, with keys of 64 bytes. A version of a key counts against the quota with 128 bytes more, and
needs 300 more in memory. Values over 256 bytes can leave memory. The data may take three quarters of the limit, minus 64 MiB.
*/}}
{{- define "tenure.memoryNeeded" -}}
{{- $value := int64 .Values.typicalValueBytes }}
{{- $inMemory := le $value 256 | ternary $value 0 | add 300 64 }}
{{- $data := div (mul .Values.quotaMiB $inMemory) (add 128 64 $value) }}
{{- div (add $data 64 | mul 4) 3 }}
{{- end }}

{{/* One line for each size that a full store would exceed. checks.yaml refuses them under strictSizes, and NOTES.txt shows them. */}}
{{- define "tenure.undersized" -}}
{{- $name := include "tenure.name" . }}
{{- $quota := int64 .Values.quotaMiB }}

{{- $needed := include "tenure.memoryNeeded" . | int64 }}
{{- with ((.Values.resources).limits).memory }}
{{- if lt (include "tenure.mebibytes" . | int64) $needed }}
- a memory limit of {{ . }} is too low for a quota of {{ $quota }} MiB: raise resources.limits.memory to {{ $needed }}Mi
{{- end }}
{{- end }}

{{- /* A checkpoint can take twice the quota. A snapshot adds a second one, and a restore also the backup. The rest is the log. */}}
{{- $needed = mul 5 $quota | add 512 }}
{{- $size := include "tenure.claimSize" (list . (printf "data-%s-0" $name) .Values.storage) }}
{{- if lt (include "tenure.mebibytes" $size | int64) $needed }}
{{- $advice := "raise storage.size, or expand existing claims," }}
{{- if .Release.IsUpgrade }}{{ $advice = "keep storage.size, which cannot change, and expand the members' claims" }}{{ end }}
- a volume of {{ $size }} is too small for a quota of {{ $quota }} MiB: {{ $advice }} to {{ $needed }}Mi
{{- end }}

{{- with .Values.backup }}
{{- /* Two backups from before upgrades, and the one that is being written. */}}
{{- $count := add .keep .hours .days .weeks 3 }}
{{- $size = include "tenure.ownClaimSize" (list $ (printf "%s-backups" $name) .storage) }}
{{- $needed = mul $count $quota }}
{{- if and .enabled (not .existingClaim) (lt (include "tenure.mebibytes" $size | int64) $needed) }}
- a volume of {{ $size }} is too small for {{ $count }} backups of {{ $quota }} MiB: raise backup.storage.size to {{ $needed }}Mi
{{- end }}
{{- end }}
{{- end }}
