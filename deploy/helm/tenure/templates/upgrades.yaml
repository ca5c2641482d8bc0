{{- /* Refuses upgrades that would stop a running cluster. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "tenure.name" .) }}
  {{- $page := "docs/operations/kubernetes.md" }}

  {{- /* The members' data contains their peer URLs. During maintenance, a restore can replace them. */}}
  {{- $url := include "tenure.url" (list $ "$(TENURE_NAME)" 2380) }}
  {{- range (first .spec.template.spec.containers).env }}
    {{- if and (eq .name "TENURE_INITIAL_ADVERTISE_PEER_URLS") (ne .value $url) (not $.Values.maintenance) }}
      {{- $advice := printf "Pass all your values, including tls.secret and clusterDomain, or see %s#add-tls-later" $page }}
      {{- fail (printf "changing the peer URLs from %s to %s would stop the cluster. %s" .value $url $advice) }}
    {{- end }}
  {{- end }}

  {{- $old := int .spec.replicas }}
  {{- $new := int $.Values.members }}
  {{- if and (lt $new $old) (ne (int $.Values.shrinkFrom) $old) }}
    {{- $advice := printf "Remove the members first, and then set shrinkFrom=%d. See %s#change-the-number-of-members" $old $page }}
    {{- fail (printf "going from %d members to %d can lose the quorum. %s" $old $new $advice) }}
  {{- end }}
{{- end }}
