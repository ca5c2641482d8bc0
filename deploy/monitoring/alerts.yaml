# Prometheus alerts for members and agents. docs/operations/monitoring.md has the remedies.
#
# Metrics that etcd also has are selected by the name of the job, which must contain "tenure".
groups:
  - name: tenure-cluster
    rules:
      # With service discovery, targets can disappear instead of failing, such as pods that cannot be scheduled.
      - alert: TenureScrapeFailing
        expr: |
          up{job=~".*tenure.*"} == 0
            or (max by (job) (max_over_time(up{job=~".*tenure.*"}[1h])) unless on (job) up)
            or absent(up{job=~".*tenure.*"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Prometheus gets no metrics from {{ or $labels.instance $labels.job "any job whose name contains tenure" }}.'
          remedy: docs/operations/monitoring.md#tenurescrapefailing

      - alert: TenureNoLeader
        expr: etcd_server_has_leader{job=~".*tenure.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader, so it cannot write or renew leases."
          remedy: docs/operations/monitoring.md#tenurenoleader

      # The leader knows all members, including itself. It has no series of active_peers for a member that never connected.
      - alert: TenureMemberDown
        expr: |
          etcd_network_known_peers{job=~".*tenure.*"} == 1
            and on (job, instance) etcd_server_is_leader == 1
            unless etcd_network_active_peers == 1
            unless on (job, instance, Remote) label_replace(etcd_server_id, "Remote", "$1", "server_id", "(.+)")
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The leader {{ $labels.instance }} has no connection to member {{ $labels.Remote }}."
          remedy: docs/operations/monitoring.md#tenurememberdown

      # A member is missing, and without one more, at most half of the members would remain.
      - alert: TenureQuorumAtRisk
        expr: |
          sum without (Remote) (etcd_network_active_peers{job=~".*tenure.*"})
            < sum without (Remote) (etcd_network_known_peers) - 1
          and sum without (Remote) (etcd_network_active_peers) <= sum without (Remote) (etcd_network_known_peers) / 2
          and on (job, instance) etcd_server_is_leader == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The cluster of {{ $labels.instance }} stops if one more member fails."
          remedy: docs/operations/monitoring.md#tenurequorumatrisk

      - alert: TenureFrequentElections
        expr: increase(etcd_server_leader_changes_seen_total{job=~".*tenure.*"}[15m]) >= 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen five or more leader changes in 15 minutes."
          remedy: docs/operations/monitoring.md#tenurefrequentelections

      - alert: TenureMemberStalled
        expr: tenure_replica_answers == 0 or tenure_proposals_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs, but does not complete requests."
          remedy: docs/operations/monitoring.md#tenurememberstalled

      - alert: TenureLogLinesDropped
        expr: increase(tenure_log_lines_dropped_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops log lines, because they are not read fast enough."
          remedy: docs/operations/monitoring.md#tenureloglinesdropped

      - alert: TenureAuditLinesDropped
        expr: increase(tenure_audit_lines_dropped_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} is incomplete."
          remedy: docs/operations/monitoring.md#tenureauditlinesdropped

  - name: tenure-leases
    rules:
      # Unlike rate, deriv is also right for a series that is younger than the range.
      - alert: TenureLeaseClockStopped
        expr: deriv(tenure_lease_clock_seconds[2m]) < 0.9 and tenure_lease_live > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The lease clock of {{ $labels.instance }} is stopped or slow, so leases last longer than their TTL."
          remedy: docs/operations/monitoring.md#tenureleaseclockstopped

      - alert: TenureLeaseOverdue
        expr: tenure_lease_oldest_overdue_seconds > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "On {{ $labels.instance }}, a lease has been due for more than a second, and has not expired."
          remedy: docs/operations/monitoring.md#tenureleaseoverdue

      - alert: TenureLateExpiry
        expr: histogram_quantile(0.99, rate(tenure_lease_lateness_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, more than 1 % of the expiries are over 500 ms late."
          remedy: docs/operations/monitoring.md#tenurelateexpiry

  - name: tenure-storage
    rules:
      - alert: TenureSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*tenure.*"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, more than 1 % of the fsyncs take over 50 ms."
          remedy: docs/operations/monitoring.md#tenureslowdisk

      - alert: TenureQuotaWarning
        expr: tenure_quota_warning == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses 70 % of its quota or more."
          remedy: docs/operations/monitoring.md#tenurequotawarning

      - alert: TenureQuotaRunningOut
        expr: max_over_time(tenure_quota_left_seconds[15m]) < 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "At the recent rate, {{ $labels.instance }} uses up its quota within a day."
          remedy: docs/operations/monitoring.md#tenurequotarunningout

      - alert: TenureAlarm
        expr: etcd_debugging_server_alarms{job=~".*tenure.*"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports the alarm {{ $labels.alarm_type }} of member {{ $labels.server_id }}."
          remedy: docs/operations/monitoring.md#tenurealarm

  - name: tenure-certificates
    rules:
      - alert: TenureCertificateExpiring
        expr: |
          tenure_certificate_expiry_timestamp_seconds - time() < 21 * 86400
            or tenure_agent_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, the certificate {{ $labels.subject }} in --{{ $labels.flag }} expires within 21 days."
          remedy: docs/operations/monitoring.md#tenurecertificateexpiring

      - alert: TenureCertificateExpiryImminent
        expr: |
          tenure_certificate_expiry_timestamp_seconds - time() < 3 * 86400
            or tenure_agent_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "On {{ $labels.instance }}, the certificate {{ $labels.subject }} in --{{ $labels.flag }} expires within 3 days, or has expired."
          remedy: docs/operations/monitoring.md#tenurecertificateexpiryimminent

  - name: tenure-agents
    rules:
      - alert: TenureAgentCutOff
        expr: tenure_agent_cluster_available == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The agent {{ $labels.instance }} cannot use the cluster."
          remedy: docs/operations/monitoring.md#tenureagentcutoff

      - alert: TenureAgentCannotRegister
        expr: tenure_agent_unregistered_instances > 0 and tenure_agent_cluster_available == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent {{ $labels.instance }} has instances that are not registered in the cluster."
          remedy: docs/operations/monitoring.md#tenureagentcannotregister

  # docs/reference/events.md has the conditions. Several agents report the same problems, but each causes only one alert.
  - name: tenure-problems
    rules:
      - alert: TenureMassExpiry
        expr: max by (job) (tenure_agent_problems{kind="mass_expiry"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Many clients stopped renewing their leases at the same time."
          remedy: docs/operations/monitoring.md#tenuremassexpiry

      - alert: TenureServiceDown
        expr: max by (job, name) (tenure_agent_problems{kind=~"service_lost|service_down"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.name }}The service {{ . }}{{ else }}Another service{{ end }} has lost most instances, or has no healthy one."
          remedy: docs/operations/monitoring.md#tenureservicedown

      - alert: TenureNodeDown
        expr: max by (job, name) (tenure_agent_problems{kind="node_down"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The agent of {{ with $labels.name }}the node {{ . }}{{ else }}another node{{ end }} has stopped or is unreachable."
          remedy: docs/operations/monitoring.md#tenurenodedown

      - alert: TenureJobFailing
        expr: max by (job, name) (tenure_agent_problems{kind=~"job_.+"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.name }}The job {{ . }}{{ else }}Another job{{ end }} has failed, hangs, or does not run."
          remedy: docs/operations/monitoring.md#tenurejobfailing

      - alert: TenureConfigUnreadable
        expr: max by (job, name) (tenure_agent_problems{kind="set_unreadable"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.name }}The set {{ . }}{{ else }}Another set{{ end }} cannot be read."
          remedy: docs/operations/monitoring.md#tenureconfigunreadable

      # These areas have the problems of the alerts above. It is enough if one agent can check them.
      - alert: TenureProblemsUnchecked
        expr: |
          min by (job, area) (
            sum without (reason) (tenure_agent_problems_unchecked{area=~"events|services|jobs|config", reason=~"failed|denied"})
          ) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No agent can check the {{ $labels.area }} for problems."
          remedy: docs/operations/monitoring.md#tenureproblemsunchecked

      # The age is NaN for an agent that leaves the problems out.
      - alert: TenureProblemsUnreported
        expr: |
          count by (job) (tenure_agent_cluster_available == 1) unless count by (job) (tenure_agent_problems_age_seconds >= 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: No scraped agent reports the problems of the cluster.
          remedy: docs/operations/monitoring.md#tenureproblemsunreported
