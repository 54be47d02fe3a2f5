# Prometheus alert rules for Helium. reference/metrics.md describes the metrics.
groups:
  - name: helium
    rules:
      - alert: HeliumCriticalFinding
        expr: helium_control_findings{level="critical"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Clients fail: {{ $labels.id }} {{ $labels.node }}. Run 'helium doctor'."
      - alert: HeliumProblem
        expr: helium_control_findings{level="problem"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "There is a problem: {{ $labels.id }} {{ $labels.node }}. Run 'helium doctor'."
      - alert: HeliumOutageAhead
        expr: helium_control_findings{id=~"zone_loss_unsafe|disk_low|certificate_expiring|slot_holds_wal|backup_unverified"} > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Act before this causes an outage: {{ $labels.id }} {{ $labels.node }}. Run 'helium doctor'."
      - alert: HeliumControlPlaneDown
        expr: up{job="helium",component="control"} == 0 or absent(up{job="helium",component="control"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A control plane does not respond, so other alerts may be missing."
      - alert: HeliumCommitsWait
        expr: helium_control_branch_wal_quorum == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Commits to branch {{ $labels.branch }} wait, because most of its safekeepers are unavailable."
      - alert: HeliumTooFewWalCopies
        expr: helium_control_branch_wal_copies == 2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Branch {{ $labels.branch }} has only two copies of its WAL."
      - alert: HeliumIngestStalled
        expr: helium_control_branch_ingest_stalled == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A pageserver of branch {{ $labels.branch }} is down or makes no progress."
      - alert: HeliumShardLags
        expr: pageserver_shard_lag_bytes > 1e9
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Shard {{ $labels.shard }} of project {{ $labels.tenant_id }} is over 1 GB behind, and holds back WAL and history."
      - alert: HeliumStorageDaemonDown
        expr: helium_control_storage_daemon_up == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.daemon }} with the id {{ $labels.id }} does not respond."
      - alert: HeliumBackupLate
        expr: helium_control_recovery_point_late == 1 or helium_control_state_upload_lag_seconds > 30
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Recent changes are not in the object store."
      - alert: HeliumNodeDown
        expr: helium_control_node_up == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} in zone {{ $labels.zone }} is down."
      - alert: HeliumNoLeader
        expr: helium_control_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The control node {{ $labels.instance }} finds no leader. Without one, the API is down and nothing fails over."
      - alert: HeliumControlMajorityAtRisk
        expr: helium_control_majority_at_risk == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A control node has failed, and another failure would stop the control plane. Run 'helium status'."
      - alert: HeliumFailoverBlocked
        expr: helium_control_placement_violations{rule="tenant_unavailable"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A pageserver is down, and its projects have not failed over. Run 'helium doctor'."
      - alert: HeliumEndpointUnavailable
        expr: helium_control_placement_violations{rule="endpoint_unavailable"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A compute node is down, and its endpoints have not failed over. Run 'helium doctor'."
      - alert: HeliumPlacementRuleViolated
        expr: helium_control_placement_violations{rule=~"wrong_clock|shared_zone|no_secondary|drain_blocked|paused"} > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The placement rule {{ $labels.rule }} is violated. Run 'helium doctor'."
      - alert: HeliumMoveFailing
        expr: helium_control_placement_moves{state="failing"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A move keeps failing. Run 'helium cluster placement --json' to see its error."
      - alert: HeliumNodeFlapping
        expr: changes(helium_control_node_up[30m]) >= 6
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} has failed at least three times in 30 minutes."
