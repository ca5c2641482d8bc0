{{- /* Refuses upgrades that would stop a running cluster. */}}
{{- with include "tenure.running" . | fromYaml }}
  {{- $page := "docs/operations/kubernetes.md" }}
  {{- $old := int .members }}
  {{- $new := int $.Values.members }}
  {{- /* Members that have never found each other have no data and no quorum to lose. */}}
  {{- $hasFailedToForm := not (or .formed .ready) }}
  {{- /* A single member is ready even with a wrong domain. Without pods, nothing shows that the domain is wrong. */}}
  {{- $mayCorrectDomain := and .image (or $hasFailedToForm (and (eq $old 1) (not .formed))) }}

  {{- /* The members' data contains their peer URLs. During maintenance, a restore can replace them. */}}
  {{- $url := include "tenure.peerUrl" $ }}
  {{- if and (ne .peerUrl $url) (not (or $.Values.maintenance $mayCorrectDomain)) }}
    {{- $advice := printf "Pass all your values, including tls.secret and clusterDomain, or see %s#add-tls-later" $page }}
    {{- fail (printf "changing the peer URLs from %s to %s would stop the cluster. %s" .peerUrl $url $advice) }}
  {{- end }}

  {{- if and (lt $new $old) (ne (int $.Values.shrinkFrom) $old) }}
    {{- $advice := printf "Remove the members first, and then set shrinkFrom=%d. See %s#change-the-number-of-members" $old $page }}
    {{- fail (printf "going from %d members to %d can lose the quorum. %s" $old $new $advice) }}
  {{- end }}

  {{- /* Kubernetes replaces the last member even if an earlier one is down. */}}
  {{- if and .down (not (or ($.Values.upgrade).allowDownMembers $.Values.maintenance .maintenance $hasFailedToForm)) }}
    {{- $advice := "Repair them first. If this upgrade is the repair, add --set upgrade.allowDownMembers=true" }}
    {{- $problem := printf "an upgrade can lose the quorum while members are down: %s" (join ", " .down) }}
    {{- fail (printf "%s. %s. See %s#if-a-member-is-down" $problem $advice $page) }}
  {{- end }}

  {{- if and ($.Values.upgrade).canary (not $.Values.maintenance) (or .maintenance (ne $new $old)) }}
    {{- fail "unset upgrade.canary: all members must restart to end the maintenance, or to change their number" }}
  {{- end }}
{{- end }}
