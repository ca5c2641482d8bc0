# Run with `promtool test rules alerts_test.yaml`.
# Each check lists all alerts of that name that fire, so the other series must be quiet.
rule_files: [alerts.yaml]

tests:
  - name: a target is down
    interval: 1m
    input_series:
      - {series: 'up{job="tenure", instance="a"}', values: 1 1 0x10}
      - {series: 'up{job="tenure", instance="b"}', values: 1x12}
      - {series: 'up{job="etcd", instance="a"}', values: 0x12}
    alert_rule_test:
      - {alertname: TenureScrapeFailing, eval_time: 6m, exp_alerts: []}
      - alertname: TenureScrapeFailing
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a}
            exp_annotations:
              summary: Prometheus gets no metrics from a.
              remedy: docs/operations/monitoring.md#tenurescrapefailing

  - name: all targets of one cluster disappear, and a pod of another gets a new address
    interval: 1m
    input_series:
      - {series: 'up{job="tenure-locks", instance="a"}', values: 1 1 stale}
      - {series: 'up{job="tenure", instance="b"}', values: 1 1 stale}
      - {series: 'up{job="tenure", instance="c"}', values: _ _ _ 1x10}
    alert_rule_test:
      - {alertname: TenureScrapeFailing, eval_time: 6m, exp_alerts: []}
      - alertname: TenureScrapeFailing
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure-locks}
            exp_annotations:
              summary: Prometheus gets no metrics from tenure-locks.
              remedy: docs/operations/monitoring.md#tenurescrapefailing

  - name: no job has the right name
    interval: 1m
    input_series:
      - {series: 'up{job="leases", instance="a"}', values: 1x10}
    alert_rule_test:
      - alertname: TenureScrapeFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Prometheus gets no metrics from any job whose name contains tenure.
              remedy: docs/operations/monitoring.md#tenurescrapefailing

  - name: a member stays without a leader, another sees a short election
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="tenure", instance="a"}', values: 1 0x5}
      - {series: 'etcd_server_has_leader{job="tenure", instance="b"}', values: 1 1 0 1 1}
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: 0x5}
    alert_rule_test:
      - {alertname: TenureNoLeader, eval_time: 1m, exp_alerts: []}
      - alertname: TenureNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: tenure, instance: a}
            exp_annotations:
              summary: a has no leader, so it cannot write or renew leases.
              remedy: docs/operations/monitoring.md#tenurenoleader

  - name: one of three members fails, and only the leader reports it
    interval: 1m
    input_series:
      - {series: 'etcd_server_is_leader{job="tenure", instance="a"}', values: 1x30}
      - {series: 'etcd_server_id{job="tenure", instance="a", server_id="a"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="tenure", instance="a", Local="a", Remote="a"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="tenure", instance="a", Local="a", Remote="b"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="tenure", instance="a", Local="a", Remote="c"}', values: 1x30}
      - {series: 'etcd_network_active_peers{job="tenure", instance="a", Local="a", Remote="b"}', values: 1x30}
      - {series: 'etcd_network_active_peers{job="tenure", instance="a", Local="a", Remote="c"}', values: 1x4 0x25}
      - {series: 'etcd_server_is_leader{job="tenure", instance="b"}', values: 0x30}
      - {series: 'etcd_server_id{job="tenure", instance="b", server_id="b"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="tenure", instance="b", Local="b", Remote="a"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="tenure", instance="b", Local="b", Remote="b"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="tenure", instance="b", Local="b", Remote="c"}', values: 1x30}
      - {series: 'etcd_network_active_peers{job="tenure", instance="b", Local="b", Remote="a"}', values: 1x30}
      - {series: 'etcd_network_active_peers{job="tenure", instance="b", Local="b", Remote="c"}', values: 1x4 0x25}
    alert_rule_test:
      - {alertname: TenureMemberDown, eval_time: 4m, exp_alerts: []}
      - {alertname: TenureMemberDown, eval_time: 7m, exp_alerts: []}
      - alertname: TenureMemberDown
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a, Local: a, Remote: c}
            exp_annotations:
              summary: The leader a has no connection to member c.
              remedy: docs/operations/monitoring.md#tenurememberdown
      - {alertname: TenureQuorumAtRisk, eval_time: 19m, exp_alerts: []}
      - alertname: TenureQuorumAtRisk
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: tenure, instance: a, Local: a}
            exp_annotations:
              summary: The cluster of a stops if one more member fails.
              remedy: docs/operations/monitoring.md#tenurequorumatrisk

  - name: of five members, one never connects, and later another fails
    interval: 1m
    input_series:
      - {series: 'etcd_server_is_leader{job="tenure", instance="a"}', values: 1x40}
      - {series: 'etcd_server_id{job="tenure", instance="a", server_id="a"}', values: 1x40}
      - {series: 'etcd_network_known_peers{job="tenure", instance="a", Local="a", Remote="a"}', values: 1x40}
      - {series: 'etcd_network_known_peers{job="tenure", instance="a", Local="a", Remote="b"}', values: 1x40}
      - {series: 'etcd_network_known_peers{job="tenure", instance="a", Local="a", Remote="c"}', values: 1x40}
      - {series: 'etcd_network_known_peers{job="tenure", instance="a", Local="a", Remote="d"}', values: 1x40}
      - {series: 'etcd_network_known_peers{job="tenure", instance="a", Local="a", Remote="e"}', values: 1x40}
      - {series: 'etcd_network_active_peers{job="tenure", instance="a", Local="a", Remote="b"}', values: 1x40}
      - {series: 'etcd_network_active_peers{job="tenure", instance="a", Local="a", Remote="c"}', values: 1x40}
      - {series: 'etcd_network_active_peers{job="tenure", instance="a", Local="a", Remote="d"}', values: 1x19 0x20}
    alert_rule_test:
      - alertname: TenureMemberDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a, Local: a, Remote: e}
            exp_annotations:
              summary: The leader a has no connection to member e.
              remedy: docs/operations/monitoring.md#tenurememberdown
      - {alertname: TenureQuorumAtRisk, eval_time: 19m, exp_alerts: []}
      - alertname: TenureQuorumAtRisk
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: critical, job: tenure, instance: a, Local: a}
            exp_annotations:
              summary: The cluster of a stops if one more member fails.
              remedy: docs/operations/monitoring.md#tenurequorumatrisk

  - name: clusters of one and two members are complete
    interval: 1m
    input_series:
      - {series: 'etcd_server_is_leader{job="tenure", instance="a"}', values: 1x30}
      - {series: 'etcd_server_id{job="tenure", instance="a", server_id="a"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="tenure", instance="a", Local="a", Remote="a"}', values: 1x30}
      - {series: 'etcd_server_is_leader{job="tenure", instance="b"}', values: 1x30}
      - {series: 'etcd_server_id{job="tenure", instance="b", server_id="b"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="tenure", instance="b", Local="b", Remote="b"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="tenure", instance="b", Local="b", Remote="c"}', values: 1x30}
      - {series: 'etcd_network_active_peers{job="tenure", instance="b", Local="b", Remote="c"}', values: 1x30}
    alert_rule_test:
      - {alertname: TenureMemberDown, eval_time: 30m, exp_alerts: []}
      - {alertname: TenureQuorumAtRisk, eval_time: 30m, exp_alerts: []}

  - name: an election every minute, and a restart of three members in turn
    interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="tenure", instance="a"}', values: 1+1x20}
      - {series: 'etcd_server_leader_changes_seen_total{job="tenure", instance="b"}', values: 1x9 2 3 4x10}
    alert_rule_test:
      - {alertname: TenureFrequentElections, eval_time: 3m, exp_alerts: []}
      - alertname: TenureFrequentElections
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a}
            exp_annotations:
              summary: a has seen five or more leader changes in 15 minutes.
              remedy: docs/operations/monitoring.md#tenurefrequentelections

  - name: a main loop hangs, and proposals wait
    interval: 1m
    input_series:
      - {series: 'tenure_replica_answers{job="tenure", instance="a"}', values: 1 0x5}
      - {series: 'tenure_replica_answers{job="tenure", instance="b"}', values: 1x5}
      - {series: 'tenure_proposals_stalled{job="tenure", instance="b"}', values: 0 1x5}
      - {series: 'tenure_proposals_stalled{job="tenure", instance="c"}', values: 0 0 1 0 0}
    alert_rule_test:
      - {alertname: TenureMemberStalled, eval_time: 1m, exp_alerts: []}
      - alertname: TenureMemberStalled
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: tenure, instance: a}
            exp_annotations:
              summary: a runs, but does not complete requests.
              remedy: docs/operations/monitoring.md#tenurememberstalled
          - exp_labels: {severity: critical, job: tenure, instance: b}
            exp_annotations:
              summary: b runs, but does not complete requests.
              remedy: docs/operations/monitoring.md#tenurememberstalled

  - name: log lines are dropped once
    interval: 1m
    input_series:
      - {series: 'tenure_log_lines_dropped_total{job="tenure", instance="a"}', values: 0 0 7x10}
      - {series: 'tenure_log_lines_dropped_total{job="tenure", instance="b"}', values: 7x12}
    alert_rule_test:
      - {alertname: TenureLogLinesDropped, eval_time: 1m, exp_alerts: []}
      - alertname: TenureLogLinesDropped
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a}
            exp_annotations:
              summary: a drops log lines, because they are not read fast enough.
              remedy: docs/operations/monitoring.md#tenureloglinesdropped
      - {alertname: TenureLogLinesDropped, eval_time: 10m, exp_alerts: []}

  - name: lines of the audit log are dropped once
    interval: 1m
    input_series:
      - {series: 'tenure_audit_lines_dropped_total{job="tenure", instance="a"}', values: 0 0 7x10}
    alert_rule_test:
      - {alertname: TenureAuditLinesDropped, eval_time: 1m, exp_alerts: []}
      - alertname: TenureAuditLinesDropped
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a}
            exp_annotations:
              summary: The audit log of a is incomplete.
              remedy: docs/operations/monitoring.md#tenureauditlinesdropped

  - name: the lease clock stops with leases, runs with leases, and stops without leases
    interval: 1m
    input_series:
      - {series: 'tenure_lease_clock_seconds{job="tenure", instance="a"}', values: 0+60x5 300x10}
      - {series: 'tenure_lease_live{job="tenure", instance="a"}', values: 3x15}
      - {series: 'tenure_lease_clock_seconds{job="tenure", instance="b"}', values: 0+60x15}
      - {series: 'tenure_lease_live{job="tenure", instance="b"}', values: 3x15}
      - {series: 'tenure_lease_clock_seconds{job="tenure", instance="c"}', values: 300x15}
      - {series: 'tenure_lease_live{job="tenure", instance="c"}', values: 0x15}
    alert_rule_test:
      - {alertname: TenureLeaseClockStopped, eval_time: 5m, exp_alerts: []}
      - alertname: TenureLeaseClockStopped
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: tenure, instance: a}
            exp_annotations:
              summary: The lease clock of a is stopped or slow, so leases last longer than their TTL.
              remedy: docs/operations/monitoring.md#tenureleaseclockstopped

  - name: a lease does not expire
    interval: 1m
    input_series:
      - {series: 'tenure_lease_oldest_overdue_seconds{job="tenure", instance="a"}', values: 0 5+60x5}
      - {series: 'tenure_lease_oldest_overdue_seconds{job="tenure", instance="b"}', values: 0.3x5}
    alert_rule_test:
      - {alertname: TenureLeaseOverdue, eval_time: 1m, exp_alerts: []}
      - alertname: TenureLeaseOverdue
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: tenure, instance: a}
            exp_annotations:
              summary: On a, a lease has been due for more than a second, and has not expired.
              remedy: docs/operations/monitoring.md#tenureleaseoverdue

  - name: 5 % and 0.5 % of the expiries are late
    interval: 1m
    input_series:
      - {series: 'tenure_lease_lateness_seconds_bucket{job="tenure", instance="a", le="0.5"}', values: 0+950x20}
      - {series: 'tenure_lease_lateness_seconds_bucket{job="tenure", instance="a", le="1"}', values: 0+1000x20}
      - {series: 'tenure_lease_lateness_seconds_bucket{job="tenure", instance="a", le="+Inf"}', values: 0+1000x20}
      - {series: 'tenure_lease_lateness_seconds_bucket{job="tenure", instance="b", le="0.5"}', values: 0+995x20}
      - {series: 'tenure_lease_lateness_seconds_bucket{job="tenure", instance="b", le="1"}', values: 0+1000x20}
      - {series: 'tenure_lease_lateness_seconds_bucket{job="tenure", instance="b", le="+Inf"}', values: 0+1000x20}
    alert_rule_test:
      - {alertname: TenureLateExpiry, eval_time: 10m, exp_alerts: []}
      - alertname: TenureLateExpiry
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a}
            exp_annotations:
              summary: On a, more than 1 % of the expiries are over 500 ms late.
              remedy: docs/operations/monitoring.md#tenurelateexpiry

  - name: 5 % and 0.5 % of the fsyncs are slow
    interval: 1m
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="tenure", instance="a", le="0.032"}', values: 0+950x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="tenure", instance="a", le="0.064"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="tenure", instance="a", le="+Inf"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="tenure", instance="b", le="0.032"}', values: 0+995x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="tenure", instance="b", le="0.064"}', values: 0+1000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="tenure", instance="b", le="+Inf"}', values: 0+1000x20}
    alert_rule_test:
      - {alertname: TenureSlowDisk, eval_time: 10m, exp_alerts: []}
      - alertname: TenureSlowDisk
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a}
            exp_annotations:
              summary: On a, more than 1 % of the fsyncs take over 50 ms.
              remedy: docs/operations/monitoring.md#tenureslowdisk

  - name: a store reaches 70 % of its quota
    interval: 1m
    input_series:
      - {series: 'tenure_quota_warning{job="tenure", instance="a"}', values: 0 1x10}
      - {series: 'tenure_quota_warning{job="tenure", instance="b"}', values: 0x10}
    alert_rule_test:
      - {alertname: TenureQuotaWarning, eval_time: 5m, exp_alerts: []}
      - alertname: TenureQuotaWarning
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a}
            exp_annotations:
              summary: a uses 70 % of its quota or more.
              remedy: docs/operations/monitoring.md#tenurequotawarning

  - name: steady growth, a short import, and slow growth
    interval: 1m
    input_series:
      - {series: 'tenure_quota_left_seconds{job="tenure", instance="a"}', values: Inf 50000-60x30}
      - {series: 'tenure_quota_left_seconds{job="tenure", instance="b"}', values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf 900x9 Inf Inf Inf Inf Inf}
      - {series: 'tenure_quota_left_seconds{job="tenure", instance="c"}', values: 900000-60x30}
    alert_rule_test:
      - {alertname: TenureQuotaRunningOut, eval_time: 15m, exp_alerts: []}
      - alertname: TenureQuotaRunningOut
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a}
            exp_annotations:
              summary: At the recent rate, a uses up its quota within a day.
              remedy: docs/operations/monitoring.md#tenurequotarunningout

  - name: an alarm is raised and disarmed
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_server_alarms{job="tenure", instance="a", alarm_type="NOSPACE", server_id="c"}', values: 0 1 0}
      - {series: 'etcd_debugging_server_alarms{job="tenure", instance="a", alarm_type="CORRUPT", server_id="c"}', values: 0 0 0}
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="a", alarm_type="NOSPACE", server_id="e"}', values: 1 1 1}
    alert_rule_test:
      - alertname: TenureAlarm
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: tenure, instance: a, alarm_type: NOSPACE, server_id: c}
            exp_annotations:
              summary: a reports the alarm NOSPACE of member c.
              remedy: docs/operations/monitoring.md#tenurealarm
      - {alertname: TenureAlarm, eval_time: 2m, exp_alerts: []}

  - name: one agent is cut off, and the registrations of another are refused
    interval: 1m
    input_series:
      - {series: 'tenure_agent_cluster_available{job="tenure", instance="a"}', values: 1 0x10}
      - {series: 'tenure_agent_unregistered_instances{job="tenure", instance="a"}', values: 0 2x10}
      - {series: 'tenure_agent_cluster_available{job="tenure", instance="b"}', values: 1x10}
      - {series: 'tenure_agent_unregistered_instances{job="tenure", instance="b"}', values: 0 2x10}
      - {series: 'tenure_agent_cluster_available{job="tenure", instance="c"}', values: 1x10}
      - {series: 'tenure_agent_unregistered_instances{job="tenure", instance="c"}', values: 0x10}
    alert_rule_test:
      - {alertname: TenureAgentCutOff, eval_time: 1m, exp_alerts: []}
      - alertname: TenureAgentCutOff
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: tenure, instance: a}
            exp_annotations:
              summary: The agent a cannot use the cluster.
              remedy: docs/operations/monitoring.md#tenureagentcutoff
      - {alertname: TenureAgentCannotRegister, eval_time: 5m, exp_alerts: []}
      - alertname: TenureAgentCannotRegister
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: b}
            exp_annotations:
              summary: The agent b has instances that are not registered in the cluster.
              remedy: docs/operations/monitoring.md#tenureagentcannotregister

  - name: certificates of members and agents expire, and are renewed
    interval: 1m
    input_series:
      # They expire after 20 days, 20 days, 10 minutes, 2 days and 22 days. All but the first are renewed after 20 minutes.
      - {series: 'tenure_certificate_expiry_timestamp_seconds{job="tenure", instance="a", flag="peer-cert-file", subject="CN=n1"}', values: 1728000x30}
      - {series: 'tenure_agent_certificate_expiry_timestamp_seconds{job="tenure", instance="b", flag="cacert", subject="CN=ca"}', values: 1728000x20 31536000x9}
      - {series: 'tenure_certificate_expiry_timestamp_seconds{job="tenure", instance="c", flag="cert-file", subject="CN=n3"}', values: 600x20 31536000x9}
      - {series: 'tenure_agent_certificate_expiry_timestamp_seconds{job="tenure", instance="d", flag="tls-cert", subject="CN=web"}', values: 172800x20 31536000x9}
      - {series: 'tenure_certificate_expiry_timestamp_seconds{job="tenure", instance="e", flag="cert-file", subject="CN=n2"}', values: 1900800x20 31536000x9}
    alert_rule_test:
      - {alertname: TenureCertificateExpiring, eval_time: 14m, exp_alerts: []}
      - alertname: TenureCertificateExpiring
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a, flag: peer-cert-file, subject: CN=n1}
            exp_annotations:
              summary: On a, the certificate CN=n1 in --peer-cert-file expires within 21 days.
              remedy: docs/operations/monitoring.md#tenurecertificateexpiring
          - exp_labels: {severity: warning, job: tenure, instance: b, flag: cacert, subject: CN=ca}
            exp_annotations:
              summary: On b, the certificate CN=ca in --cacert expires within 21 days.
              remedy: docs/operations/monitoring.md#tenurecertificateexpiring
          - exp_labels: {severity: warning, job: tenure, instance: c, flag: cert-file, subject: CN=n3}
            exp_annotations:
              summary: On c, the certificate CN=n3 in --cert-file expires within 21 days.
              remedy: docs/operations/monitoring.md#tenurecertificateexpiring
          - exp_labels: {severity: warning, job: tenure, instance: d, flag: tls-cert, subject: CN=web}
            exp_annotations:
              summary: On d, the certificate CN=web in --tls-cert expires within 21 days.
              remedy: docs/operations/monitoring.md#tenurecertificateexpiring
      - alertname: TenureCertificateExpiryImminent
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: critical, job: tenure, instance: c, flag: cert-file, subject: CN=n3}
            exp_annotations:
              summary: On c, the certificate CN=n3 in --cert-file expires within 3 days, or has expired.
              remedy: docs/operations/monitoring.md#tenurecertificateexpiryimminent
          - exp_labels: {severity: critical, job: tenure, instance: d, flag: tls-cert, subject: CN=web}
            exp_annotations:
              summary: On d, the certificate CN=web in --tls-cert expires within 3 days, or has expired.
              remedy: docs/operations/monitoring.md#tenurecertificateexpiryimminent
      - alertname: TenureCertificateExpiring
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, instance: a, flag: peer-cert-file, subject: CN=n1}
            exp_annotations:
              summary: On a, the certificate CN=n1 in --peer-cert-file expires within 21 days.
              remedy: docs/operations/monitoring.md#tenurecertificateexpiring
      - {alertname: TenureCertificateExpiryImminent, eval_time: 22m, exp_alerts: []}

  - name: two agents report the same problems for 20 minutes
    interval: 1m
    input_series:
      - {series: 'tenure_agent_problems{job="tenure", instance="a", kind="mass_expiry"}', values: 0 1x19 0 0}
      - {series: 'tenure_agent_problems{job="tenure", instance="b", kind="mass_expiry"}', values: 0 1x19 0 0}
      - {series: 'tenure_agent_problems{job="tenure", instance="a", kind="service_lost", name="shop"}', values: _ 1x19 stale}
      - {series: 'tenure_agent_problems{job="tenure", instance="a", kind="node_down", name="shop"}', values: _ 1x19 stale}
      - {series: 'tenure_agent_problems{job="tenure", instance="b", kind="service_lost", name="shop"}', values: _ 1x19 stale}
      - {series: 'tenure_agent_problems{job="tenure", instance="a", kind="job_failed", name="shop"}', values: _ 1x19 stale}
      - {series: 'tenure_agent_problems{job="tenure", instance="b", kind="job_failed", name="shop"}', values: _ 1x19 stale}
      - {series: 'tenure_agent_problems{job="tenure", instance="a", kind="set_unreadable", name="shop"}', values: _ 1x19 stale}
      - {series: 'tenure_agent_problems{job="tenure", instance="b", kind="set_unreadable", name="shop"}', values: _ 1x19 stale}
      - {series: 'tenure_agent_problems_unchecked{job="tenure", instance="a", area="jobs", reason="failed"}', values: 0x22}
      - {series: 'tenure_agent_problems_unchecked{job="tenure", instance="a", area="jobs", reason="denied"}', values: _ 1x19 stale}
      - {series: 'tenure_agent_problems_unchecked{job="tenure", instance="b", area="jobs", reason="failed"}', values: 1x22}
      - {series: 'tenure_agent_problems_unchecked{job="tenure", instance="a", area="config", reason="failed"}', values: 0x22}
      - {series: 'tenure_agent_problems_unchecked{job="tenure", instance="b", area="config", reason="failed"}', values: 1x22}
    alert_rule_test:
      - {alertname: TenureMassExpiry, eval_time: 0m, exp_alerts: []}
      - alertname: TenureMassExpiry
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure}
            exp_annotations:
              summary: Many clients stopped renewing their leases at the same time.
              remedy: docs/operations/monitoring.md#tenuremassexpiry
      - {alertname: TenureMassExpiry, eval_time: 22m, exp_alerts: []}
      - {alertname: TenureServiceDown, eval_time: 2m, exp_alerts: []}
      - alertname: TenureServiceDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: tenure, name: shop}
            exp_annotations:
              summary: The service shop has lost most instances, or has no healthy one.
              remedy: docs/operations/monitoring.md#tenureservicedown
      - {alertname: TenureServiceDown, eval_time: 22m, exp_alerts: []}
      - {alertname: TenureNodeDown, eval_time: 2m, exp_alerts: []}
      - alertname: TenureNodeDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, name: shop}
            exp_annotations:
              summary: The agent of the node shop has stopped or is unreachable.
              remedy: docs/operations/monitoring.md#tenurenodedown
      - {alertname: TenureNodeDown, eval_time: 22m, exp_alerts: []}
      - {alertname: TenureJobFailing, eval_time: 1m, exp_alerts: []}
      - alertname: TenureJobFailing
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, name: shop}
            exp_annotations:
              summary: The job shop has failed, hangs, or does not run.
              remedy: docs/operations/monitoring.md#tenurejobfailing
      - {alertname: TenureJobFailing, eval_time: 22m, exp_alerts: []}
      - {alertname: TenureConfigUnreadable, eval_time: 1m, exp_alerts: []}
      - alertname: TenureConfigUnreadable
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, name: shop}
            exp_annotations:
              summary: The set shop cannot be read.
              remedy: docs/operations/monitoring.md#tenureconfigunreadable
      - {alertname: TenureConfigUnreadable, eval_time: 22m, exp_alerts: []}
      - {alertname: TenureProblemsUnchecked, eval_time: 15m, exp_alerts: []}
      - alertname: TenureProblemsUnchecked
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure, area: jobs}
            exp_annotations:
              summary: No agent can check the jobs for problems.
              remedy: docs/operations/monitoring.md#tenureproblemsunchecked
      - {alertname: TenureProblemsUnchecked, eval_time: 22m, exp_alerts: []}

  - name: the only scraped agent leaves the problems out for 20 minutes
    interval: 1m
    input_series:
      - {series: 'tenure_agent_cluster_available{job="tenure", instance="f"}', values: 1x22}
      - {series: 'tenure_agent_problems_age_seconds{job="tenure", instance="f"}', values: _x20 3 3}
    alert_rule_test:
      - {alertname: TenureProblemsUnreported, eval_time: 14m, exp_alerts: []}
      - alertname: TenureProblemsUnreported
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: tenure}
            exp_annotations:
              summary: No scraped agent reports the problems of the cluster.
              remedy: docs/operations/monitoring.md#tenureproblemsunreported
      - {alertname: TenureProblemsUnreported, eval_time: 22m, exp_alerts: []}
