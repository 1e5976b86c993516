# For `promtool test rules`. Each alert is silent at the first time and fires at the second.
rule_files: [../helm/meridian/files/alerts.yaml]
tests:
  - name: a node is down, and other jobs do not count
    interval: 1m
    input_series:
      - { series: 'up{instance="eu-1", job="meridian"}', values: "0x10" }
      - { series: 'up{instance="us-1", job="meridian"}', values: "1x10" }
      - { series: 'up{instance="db", job="other"}', values: "0x10" }
    alert_rule_test:
      - { alertname: MeridianNodeDown, eval_time: 4m, exp_alerts: [] }
      - alertname: MeridianNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { instance: eu-1, job: meridian, severity: warning }
            exp_annotations: { summary: "eu-1 does not answer Prometheus." }

  - name: the last pod drops out of discovery
    interval: 1m
    input_series:
      - { series: 'up{instance="eu-0", job="meridian"}', values: "1 1 stale" }
      - { series: 'up{instance="db", job="other"}', values: "1x10" }
    alert_rule_test:
      - { alertname: MeridianNodesAbsent, eval_time: 6m, exp_alerts: [] }
      - alertname: MeridianNodesAbsent
        eval_time: 7m
        exp_alerts:
          - exp_labels: { job: meridian, severity: critical }
            exp_annotations: { summary: "Prometheus finds no node to scrape." }

  - name: one pod drops out of discovery, and members that left or were evicted do not count
    interval: 1m
    input_series:
      - { series: 'meridian_members{instance="eu-0", status="suspect"}', values: "0 1 0x8" }
      - { series: 'meridian_members{instance="eu-0", status="dead"}', values: "0 0 1x8" }
      - { series: 'meridian_members{instance="us-0", status="dead"}', values: "0 0 1x8" }
      - { series: 'meridian_members{instance="eu-0", status="left"}', values: "2x10" }
      - { series: 'meridian_members{instance="eu-0", status="evicted"}', values: "3x10" }
    alert_rule_test:
      - { alertname: MeridianMembersMissing, eval_time: 5m, exp_alerts: [] }
      - alertname: MeridianMembersMissing
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: "Members that do not answer the other nodes: 1." }

  - name: a region is unreachable only if no node of the other reaches it
    interval: 1m
    input_series:
      - { series: 'meridian_region_reachable_nodes{instance="eu-1", source="eu", target="ap"}', values: "0x10" }
      - { series: 'meridian_region_reachable_nodes{instance="eu-1", source="eu", target="us"}', values: "0x10" }
      - { series: 'meridian_region_reachable_nodes{instance="eu-2", source="eu", target="us"}', values: "1x10" }
    alert_rule_test:
      - { alertname: MeridianRegionUnreachable, eval_time: 1m, exp_alerts: [] }
      - alertname: MeridianRegionUnreachable
        eval_time: 2m
        exp_alerts:
          - exp_labels: { source: eu, target: ap, severity: critical }
            exp_annotations: { summary: "Region eu reaches no node of ap." }

  - name: pushes fail their write concern for longer than a restart takes
    interval: 1m
    input_series:
      - { series: 'meridian_write_concern_failing{instance="eu-1", rule="1"}', values: "1x10" }
      - { series: 'meridian_write_concern_failing{instance="eu-2", rule="1"}', values: "1x10" }
      - { series: 'meridian_write_concern_failing{instance="eu-1", rule="2"}', values: "1 stale" }
    alert_rule_test:
      - { alertname: MeridianWriteConcernFailing, eval_time: 1m, exp_alerts: [] }
      - alertname: MeridianWriteConcernFailing
        eval_time: 2m
        exp_alerts:
          - exp_labels: { rule: "1", severity: critical }
            exp_annotations:
              summary: "Pushes under rule 1 fail: bring a region back, or lower the write concern."

  - name: a link passes no layers
    interval: 1m
    input_series:
      - { series: 'meridian_peer_link_stalled{instance="ap-1", peer="eu-1"}', values: "1x10" }
    alert_rule_test:
      - { alertname: MeridianLinkStalled, eval_time: 1m, exp_alerts: [] }
      - alertname: MeridianLinkStalled
        eval_time: 2m
        exp_alerts:
          - exp_labels: { instance: ap-1, peer: eu-1, severity: critical }
            exp_annotations: { summary: "No layers arrive at ap-1 from eu-1, which answers: check the MTU." }

  - name: a node refuses writes, unless it was told to leave
    interval: 1m
    input_series:
      - { series: 'meridian_fenced{instance="eu-1"}', values: "1x10" }
      - { series: 'meridian_fenced{instance="us-1"}', values: "0x10" }
      - { series: 'meridian_writes_held{instance="us-1", reason="clock"}', values: "1x10" }
      - { series: 'meridian_writes_held{instance="ap-1", reason="leaving"}', values: "1x10" }
    alert_rule_test:
      - { alertname: MeridianWritesRefused, eval_time: 1m, exp_alerts: [] }
      - alertname: MeridianWritesRefused
        eval_time: 2m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations: { summary: "eu-1 refuses pushes: fenced." }
          - exp_labels: { instance: us-1, reason: clock, severity: critical }
            exp_annotations: { summary: "us-1 refuses pushes: clock." }

  - name: an operation fails, and a fenced node has its own alert
    interval: 1m
    input_series:
      - { series: 'meridian_operation_failing{instance="eu-1", operation="store-layer"}', values: "1x10" }
      - { series: 'meridian_operation_failing{instance="us-1", operation="store-layer"}', values: "1x10" }
      - { series: 'meridian_fenced{instance="us-1"}', values: "1x10" }
    alert_rule_test:
      - { alertname: MeridianOperationFailing, eval_time: 1m, exp_alerts: [] }
      - alertname: MeridianOperationFailing
        eval_time: 2m
        exp_alerts:
          - exp_labels: { instance: eu-1, operation: store-layer, severity: critical }
            exp_annotations: { summary: "eu-1 fails its self-test of store-layer." }

  - name: registry requests fail, and health checks do not count
    interval: 1m
    input_series:
      - { series: 'meridian_http_requests_total{instance="eu-1", route="/v2/", code="503"}', values: "0+10x20" }
      - { series: 'meridian_http_requests_total{instance="eu-1", route="/v2/", code="404"}', values: "0+90x20" }
      - { series: 'meridian_http_requests_total{instance="us-1", route="/readyz", code="503"}', values: "0+10x20" }
    alert_rule_test:
      - { alertname: MeridianErrorRateHigh, eval_time: 9m, exp_alerts: [] }
      - alertname: MeridianErrorRateHigh
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations: { summary: "eu-1 fails 10% of its registry requests." }

  - name: a rollout that queues for a minute is reported, but not a few downloads that share a core
    interval: 1m
    input_series:
      - { series: 'meridian_http_queue_seconds_total{instance="eu-1",direction="download"}', values: "0x9 60000x10" }
      - { series: 'meridian_http_queue_seconds_total{instance="us-1",direction="download"}', values: "0+600x20" }
    alert_rule_test:
      - { alertname: MeridianClientsWaiting, eval_time: 9m, exp_alerts: [] }
      - alertname: MeridianClientsWaiting
        eval_time: 11m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: warning }
            exp_annotations: { summary: "Clients of eu-1 wait for their layers: its region needs more cores or nodes." }
      - { alertname: MeridianClientsWaiting, eval_time: 16m, exp_alerts: [] }

  - name: refused clients are reported with the limit that refused them
    interval: 1m
    input_series:
      - { series: 'meridian_http_limit_refusals_total{instance="eu-1",limit="ulimit -n"}', values: "0x9 7x20" }
      - { series: 'meridian_http_limit_refusals_total{instance="eu-1",limit="limits.connections"}', values: "0x30" }
    alert_rule_test:
      - { alertname: MeridianClientsRefused, eval_time: 9m, exp_alerts: [] }
      - alertname: MeridianClientsRefused
        eval_time: 11m
        exp_alerts:
          - exp_labels: { instance: eu-1, limit: ulimit -n, severity: warning }
            exp_annotations: { summary: "eu-1 has refused clients: raise ulimit -n." }
      - { alertname: MeridianClientsRefused, eval_time: 26m, exp_alerts: [] }

  - name: a worker keeps failing, and another recovers
    interval: 1m
    input_series:
      - { series: 'meridian_worker_state{instance="eu-1",worker="webhook-deploy",state="failing"}', values: "1x20" }
      - { series: 'meridian_worker_state{instance="eu-1",worker="accounts",state="failing"}', values: "1x5 0x14" }
      - { series: 'meridian_worker_state{instance="eu-1",worker="placement",state="busy"}', values: "1x20" }
    alert_rule_test:
      - { alertname: MeridianWorkerFailing, eval_time: 14m, exp_alerts: [] }
      - alertname: MeridianWorkerFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: eu-1, worker: webhook-deploy, severity: warning }
            exp_annotations: { summary: "The worker webhook-deploy of eu-1 keeps failing." }

  - name: a webhook keeps failing, and another recovers and rejects an event
    interval: 1m
    input_series:
      - { series: 'meridian_worker_state{instance="eu-1",worker="webhook-deploy",state="failing"}', values: "1x20" }
      - { series: 'meridian_webhook_failing{instance="eu-1",endpoint="1"}', values: "1x20" }
      - { series: 'meridian_webhook_failing{instance="eu-1",endpoint="2"}', values: "1x5 0x14" }
      - { series: 'meridian_webhook_deliveries_total{instance="eu-1",endpoint="1",result="failed"}', values: "0+2x20" }
      - {
          series: 'meridian_webhook_deliveries_total{instance="eu-1",endpoint="2",result="rejected"}',
          values: "0x9 1x80",
        }
    alert_rule_test:
      - { alertname: MeridianWorkerFailing, eval_time: 15m, exp_alerts: [] }
      - { alertname: MeridianWebhookFailing, eval_time: 14m, exp_alerts: [] }
      - alertname: MeridianWebhookFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: eu-1, endpoint: "1", severity: warning }
            exp_annotations: { summary: "Events of eu-1 wait for webhook 1." }
      - alertname: MeridianWebhookEventsUndelivered
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: eu-1, endpoint: "2", result: rejected, severity: warning }
            exp_annotations: { summary: "eu-1 gave up rejected events for webhook 2." }
      - { alertname: MeridianWebhookEventsUndelivered, eval_time: 80m, exp_alerts: [] }

  - name: a certificate for a day is not due yet, and a CA with 60 days left is
    interval: 1m
    input_series:
      - {
          series: 'meridian_certificate_expiry_timestamp_seconds{instance="a", listener="registry"}',
          values: "43200x20",
        }
      - series: 'meridian_certificate_renewal_due_timestamp_seconds{instance="a", listener="registry"}'
        values: "21600x20"
      - { series: 'meridian_certificate_expiry_timestamp_seconds{instance="a", listener="peer"}', values: "5184000x20" }
      - series: 'meridian_certificate_renewal_due_timestamp_seconds{instance="a", listener="peer"}'
        values: "-2592000x20"
    alert_rule_test:
      - alertname: MeridianCertificateExpiring
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: a, listener: peer, severity: warning }
            exp_annotations: { summary: "The peer certificate of a is due for renewal, or one of its CAs is." }

  - name: a robot has 13 days left, and another expired 15 days ago
    interval: 1m
    input_series:
      - { series: 'meridian_robot_expiry_timestamp_seconds{instance="eu-1", state="valid"}', values: "1123200x20" }
      - { series: 'meridian_robot_expiry_timestamp_seconds{instance="us-1", state="valid"}', values: "1123200x20" }
      - { series: 'meridian_robot_expiry_timestamp_seconds{instance="eu-1", state="expired"}', values: "-1296000x20" }
    alert_rule_test:
      - { alertname: MeridianRobotExpiring, eval_time: 14m, exp_alerts: [] }
      - alertname: MeridianRobotExpiring
        eval_time: 15m
        exp_alerts:
          - exp_labels: { state: valid, severity: warning }
            exp_annotations: { summary: "A robot has under 14 days left; meridian status names it." }

  - name: a robot has just expired, and another has 15 days left
    interval: 1m
    input_series:
      - { series: 'meridian_robot_expiry_timestamp_seconds{instance="eu-1", state="valid"}', values: "1296000x20" }
      - { series: 'meridian_robot_expiry_timestamp_seconds{instance="eu-1", state="expired"}', values: "0x20" }
    alert_rule_test:
      - alertname: MeridianRobotExpiring
        eval_time: 15m
        exp_alerts:
          - exp_labels: { state: expired, severity: warning }
            exp_annotations: { summary: "A robot has expired; meridian status names it." }

  - name: two nodes have a gate, and no member has a scanner
    interval: 1m
    input_series:
      - { series: 'meridian_gate_without_scanner{instance="eu-1", cause="none"}', values: "1x10" }
      - { series: 'meridian_gate_without_scanner{instance="us-1", cause="none"}', values: "1x10" }
      - { series: 'meridian_gate_without_scanner{instance="us-1", cause="unreachable"}', values: "0x10" }
    alert_rule_test:
      - { alertname: MeridianGateWithoutScanner, eval_time: 4m, exp_alerts: [] }
      - alertname: MeridianGateWithoutScanner
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: "A security rule needs scans, but no member can scan its images." }
      - { alertname: MeridianScannerUnreachable, eval_time: 5m, exp_alerts: [] }

  - name: one node is cut off from the scanner, and another only briefly
    interval: 1m
    input_series:
      - { series: 'meridian_gate_without_scanner{instance="ap-1", cause="unreachable"}', values: "1x10" }
      - { series: 'meridian_gate_without_scanner{instance="ap-1", cause="none"}', values: "0x10" }
      - { series: 'meridian_gate_without_scanner{instance="us-1", cause="unreachable"}', values: "1 0x9" }
    alert_rule_test:
      - { alertname: MeridianGateWithoutScanner, eval_time: 5m, exp_alerts: [] }
      - alertname: MeridianScannerUnreachable
        eval_time: 2m
        exp_alerts:
          - exp_labels: { instance: ap-1, cause: unreachable, severity: critical }
            exp_annotations: { summary: "ap-1 reaches no working scanner, so its gates cannot judge new images." }

  - name: one scanner keeps failing, and another fails only briefly
    interval: 1m
    input_series:
      - { series: 'meridian_scanner_failing{instance="eu-1"}', values: "1x10" }
      - { series: 'meridian_scanner_failing{instance="us-1"}', values: "1 0x9" }
    alert_rule_test:
      - alertname: MeridianScannerFailing
        eval_time: 2m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations: { summary: "The scanner of eu-1 does not work." }

  - name: one scanner's database is stale, and another's is current
    interval: 1m
    input_series:
      - { series: 'meridian_scanner_database_stale{instance="eu-1"}', values: "1x20" }
      - { series: 'meridian_scanner_database_stale{instance="us-1"}', values: "0x20" }
    alert_rule_test:
      - alertname: MeridianScannerDatabaseStale
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: warning }
            exp_annotations: { summary: "The vulnerability database of eu-1 is over a week old." }

  - name: lag lasts in one region and passes in another
    interval: 1m
    input_series:
      - { series: 'meridian_replication_lag_seconds{instance="ap-1", source="eu", target="ap"}', values: "90x10" }
      - { series: 'meridian_replication_lag_seconds{instance="us-1", source="eu", target="us"}', values: "90x3 1x6" }
    alert_rule_test:
      - { alertname: MeridianReplicationLagHigh, eval_time: 4m, exp_alerts: [] }
      - alertname: MeridianReplicationLagHigh
        eval_time: 5m
        exp_alerts:
          - exp_labels: { source: eu, target: ap, severity: warning }
            exp_annotations: { summary: "Region ap is 1m 30s behind eu." }

  - name: a backlog is stuck only without progress
    interval: 1m
    input_series:
      - { series: 'meridian_placement_pending_bytes{instance="eu-1"}', values: "5000x20" }
      - { series: 'meridian_placement_pending_bytes{instance="us-1"}', values: "5000x20" }
      - { series: 'meridian_placement_pending_bytes{instance="ap-1"}', values: "5000x20" }
      - { series: 'meridian_placement_copied_bytes_total{instance="eu-1"}', values: "7x20" }
      - { series: 'meridian_wan_bytes_total{instance="eu-1", kind="changes"}', values: "0+9x20" }
      - { series: 'meridian_placement_copied_bytes_total{instance="us-1"}', values: "0+9x20" }
      - { series: 'meridian_wan_bytes_total{instance="ap-1", kind="blob"}', values: "0+9x20" }
    alert_rule_test:
      - { alertname: MeridianReplicationStuck, eval_time: 14m, exp_alerts: [] }
      - alertname: MeridianReplicationStuck
        eval_time: 16m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: warning }
            exp_annotations: { summary: "eu-1 has layers to copy and receives none." }

  - name: changes are held back or cannot be read
    interval: 1m
    input_series:
      - { series: 'meridian_parked_origins{instance="eu-1", reason="clock"}', values: "1x20" }
      - { series: 'meridian_unapplied_changes{instance="us-1", reason="unknown"}', values: "3x20" }
      - { series: 'meridian_unapplied_changes{instance="us-1", reason="failed"}', values: "0x20" }
    alert_rule_test:
      - { alertname: MeridianChangesNotApplied, eval_time: 14m, exp_alerts: [] }
      - alertname: MeridianChangesNotApplied
        eval_time: 15m
        exp_alerts:
          - exp_labels: { instance: eu-1, reason: clock, severity: warning }
            exp_annotations: { summary: "eu-1 has changes that it does not apply: clock." }
          - exp_labels: { instance: us-1, reason: unknown, severity: warning }
            exp_annotations: { summary: "us-1 has changes that it does not apply: unknown." }

  - name: a node cannot read the policy
    interval: 1m
    input_series:
      - { series: 'meridian_policy_unreadable{instance="eu-1"}', values: "0 1x5" }
      - { series: 'meridian_policy_unreadable{instance="us-1"}', values: "0x6" }
    alert_rule_test:
      - { alertname: MeridianPolicyUnreadable, eval_time: 1m, exp_alerts: [] }
      - alertname: MeridianPolicyUnreadable
        eval_time: 2m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations: { summary: "eu-1 cannot read the cluster's policy." }

  - name: missing copies raise one alert for the cluster
    interval: 1m
    input_series:
      - { series: 'meridian_images_under_replicated{instance="eu-1"}', values: "0 3x40" }
      - { series: 'meridian_images_under_replicated{instance="us-1"}', values: "0 2x40" }
    alert_rule_test:
      - { alertname: MeridianTooFewCopies, eval_time: 30m, exp_alerts: [] }
      - alertname: MeridianTooFewCopies
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: "Images with fewer copies than the policy asks for: 3." }

  - name: images are unavailable at one node
    interval: 1m
    input_series:
      - { series: 'meridian_images_unavailable{instance="eu-1"}', values: "2x10" }
      - { series: 'meridian_images_unavailable{instance="us-1"}', values: "0x10" }
    alert_rule_test:
      - { alertname: MeridianImagesUnavailable, eval_time: 4m, exp_alerts: [] }
      - alertname: MeridianImagesUnavailable
        eval_time: 5m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations: { summary: "Images that cannot be pulled from eu-1: 2." }

  - name: one disk is full in 17 hours, another in a week, and a third only fills its cache
    interval: 1m
    input_series:
      - { series: 'meridian_storage_free_bytes{instance="eu-1"}', values: "1e11-1e8x70" }
      - { series: 'meridian_storage_free_bytes{instance="us-1"}', values: "1e11-1e7x70" }
      - { series: 'meridian_storage_free_bytes{instance="ap-1"}', values: "1e11-1e8x70" }
      - { series: 'meridian_s3_cache_bytes{instance="ap-1"}', values: "0+1e8x70" }
    alert_rule_test:
      - { alertname: MeridianDiskFillingUp, eval_time: 59m, exp_alerts: [] }
      - alertname: MeridianDiskFillingUp
        eval_time: 65m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: warning }
            exp_annotations: { summary: "The disk of eu-1 will be full within a day." }

  - name: a disk has under 1 GiB left, or too little for copies
    interval: 1m
    input_series:
      - { series: 'meridian_storage_free_bytes{instance="eu-1"}', values: "1e9x10" }
      - { series: 'meridian_storage_free_bytes{instance="ap-1"}', values: "2e9x10" }
      - { series: 'meridian_placement_paused{instance="us-1"}', values: "1x10" }
    alert_rule_test:
      - { alertname: MeridianDiskAlmostFull, eval_time: 4m, exp_alerts: [] }
      - alertname: MeridianDiskAlmostFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations: { summary: "The disk of eu-1 is almost full." }
          - exp_labels: { instance: us-1, severity: critical }
            exp_annotations: { summary: "The disk of us-1 is almost full." }

  - name: corruption is reported even if it was repaired at once
    interval: 1m
    input_series:
      - { series: 'meridian_blobs_lost{instance="eu-1"}', values: "0x4 1x5" }
      - { series: 'meridian_blobs_mended_total{instance="us-1"}', values: "2x4 3x5" }
    alert_rule_test:
      - { alertname: MeridianCorruption, eval_time: 4m, exp_alerts: [] }
      - alertname: MeridianCorruption
        eval_time: 5m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: warning }
            exp_annotations: { summary: "eu-1 has found corrupt or missing blobs." }
          - exp_labels: { instance: us-1, severity: warning }
            exp_annotations: { summary: "us-1 has found corrupt or missing blobs." }

  - name: collection has been waiting for 6 hours
    interval: 1m
    input_series:
      - { series: 'meridian_gc_stalled_seconds{instance="eu-1"}', values: "21300+60x10" }
    alert_rule_test:
      - { alertname: MeridianCollectionStalled, eval_time: 5m, exp_alerts: [] }
      - alertname: MeridianCollectionStalled
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: warning }
            exp_annotations: { summary: "Garbage collection on eu-1 has been stalled for over 6 hours." }

  - name: backups fail, are suspended or are not started, but rare ones, constant ones and other CronJobs do not count
    interval: 5m
    input_series:
      - series: 'kube_cronjob_status_last_schedule_time{namespace="default", cronjob="failing-meridian-backup"}'
        values: "0x35 10800x120"
      - series: 'kube_cronjob_status_last_successful_time{namespace="default", cronjob="failing-meridian-backup"}'
        values: "60x156"
      - series: 'kube_cronjob_status_last_schedule_time{namespace="default", cronjob="suspended-meridian-backup"}'
        values: "0x156"
      - series: 'kube_cronjob_status_last_successful_time{namespace="default", cronjob="suspended-meridian-backup"}'
        values: "60x156"
      - series: 'kube_cronjob_spec_suspend{namespace="default", cronjob="suspended-meridian-backup"}'
        values: "0x35 1x120"
      - series: 'kube_cronjob_status_last_schedule_time{namespace="default", cronjob="overdue-meridian-backup"}'
        values: "0x156"
      - series: 'kube_cronjob_status_last_successful_time{namespace="default", cronjob="overdue-meridian-backup"}'
        values: "60x156"
      - series: 'kube_cronjob_next_schedule_time{namespace="default", cronjob="overdue-meridian-backup"}'
        values: "10700x156"
      - series: 'kube_cronjob_status_last_schedule_time{namespace="default", cronjob="weekly-meridian-backup"}'
        values: "0x156"
      - series: 'kube_cronjob_status_last_successful_time{namespace="default", cronjob="weekly-meridian-backup"}'
        values: "60x156"
      - series: 'kube_cronjob_next_schedule_time{namespace="default", cronjob="weekly-meridian-backup"}'
        values: "604800x156"
      - series: 'kube_cronjob_status_last_schedule_time{namespace="default", cronjob="busy-meridian-backup"}'
        values: "0+300x156"
      - series: 'kube_cronjob_status_last_successful_time{namespace="default", cronjob="busy-meridian-backup"}'
        values: "-1+300x156"
      - series: 'kube_cronjob_status_last_schedule_time{namespace="default", cronjob="database-backup"}'
        values: "0x156"
    alert_rule_test:
      - { alertname: MeridianBackupsStopped, eval_time: 8h55m, exp_alerts: [] }
      - alertname: MeridianBackupsStopped
        eval_time: 9h
        exp_alerts:
          - exp_labels: { namespace: default, cronjob: failing-meridian-backup, severity: warning }
            exp_annotations: { summary: "The CronJob default/failing-meridian-backup has stopped taking backups." }
          - exp_labels: { namespace: default, cronjob: overdue-meridian-backup, severity: warning }
            exp_annotations: { summary: "The CronJob default/overdue-meridian-backup has stopped taking backups." }
          - exp_labels: { namespace: default, cronjob: suspended-meridian-backup, severity: warning }
            exp_annotations: { summary: "The CronJob default/suspended-meridian-backup has stopped taking backups." }

  - name: paused retention raises one alert for the cluster, but not for the hour after a crash
    interval: 1m
    input_series:
      - { series: 'meridian_retention_paused{instance="eu-1",kind="waiting"}', values: "1x100" }
      - { series: 'meridian_retention_paused{instance="us-1",kind="waiting"}', values: "1x100" }
      - { series: 'meridian_retention_paused{instance="eu-1",kind="lost-pulls"}', values: "1x62 0x40" }
    alert_rule_test:
      - { alertname: MeridianRetentionPaused, eval_time: 61m, exp_alerts: [] }
      - alertname: MeridianRetentionPaused
        eval_time: 91m
        exp_alerts:
          - exp_labels: { kind: waiting, severity: warning }
            exp_annotations: { summary: "Retention does not delete what has expired: waiting." }

  - name: a nearly full quota raises one alert for the cluster
    interval: 1m
    input_series:
      - { series: 'meridian_quotas_nearly_full{instance="eu-1"}', values: "0 1x20" }
      - { series: 'meridian_quotas_nearly_full{instance="us-1"}', values: "0 1x20" }
    alert_rule_test:
      - { alertname: MeridianQuotaNearlyFull, eval_time: 15m, exp_alerts: [] }
      - alertname: MeridianQuotaNearlyFull
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: "Quotas that are at least 85% used: 1." }

  - name: an upstream that mostly fails or keeps limiting is reported, but not a few wrong names
    interval: 1m
    input_series:
      - { series: 'meridian_upstream_requests_total{instance="eu-1",upstream="down"}', values: "0+10x20" }
      - series: 'meridian_upstream_errors_total{instance="eu-1",upstream="down",kind="unreachable"}'
        values: "0+9x20"
      - { series: 'meridian_upstream_requests_total{instance="eu-1",upstream="spent"}', values: "0+10x20" }
      - series: 'meridian_upstream_errors_total{instance="eu-1",upstream="spent",kind="limited"}'
        values: "0+1x20"
      - { series: 'meridian_upstream_requests_total{instance="eu-1",upstream="well"}', values: "0+10x20" }
      - series: 'meridian_upstream_errors_total{instance="eu-1",upstream="well",kind="denied"}'
        values: "0+1x20"
    alert_rule_test:
      - { alertname: MeridianUpstreamFailing, eval_time: 15m, exp_alerts: [] }
      - alertname: MeridianUpstreamFailing
        eval_time: 17m
        exp_alerts:
          - exp_labels: { instance: eu-1, upstream: down, severity: warning }
            exp_annotations: { summary: "The upstream down fails or limits the calls of eu-1." }
          - exp_labels: { instance: eu-1, upstream: spent, severity: warning }
            exp_annotations: { summary: "The upstream spent fails or limits the calls of eu-1." }

  - name: a rule that follows or exports is reported after an hour behind, but not one that keeps catching up
    interval: 1m
    input_series:
      - { series: 'meridian_sync_behind_seconds{instance="eu-1",rule="exports[0]"}', values: "0+60x70" }
      - { series: 'meridian_sync_behind_seconds{instance="eu-1",rule="exports[1]"}', values: "0+60x40 0+60x29" }
    alert_rule_test:
      - { alertname: MeridianSyncBehind, eval_time: 60m, exp_alerts: [] }
      - alertname: MeridianSyncBehind
        eval_time: 62m
        exp_alerts:
          - exp_labels: { instance: eu-1, rule: "exports[0]", severity: warning }
            exp_annotations: { summary: "The rule exports[0] on eu-1 has been behind or failing for over an hour." }

  - name: a list of images in use is reported once, but not for what only a lagging node sees
    interval: 1m
    input_series:
      - { series: 'meridian_in_use_report_age_seconds{instance="eu-1",list="prod"}', values: "0+60x40" }
      - { series: 'meridian_in_use_report_age_seconds{instance="us-1",list="prod"}', values: "0+60x40" }
      - { series: 'meridian_in_use_report_age_seconds{instance="eu-1",list="dev"}', values: "0+60x40" }
      - { series: 'meridian_in_use_report_age_seconds{instance="us-1",list="dev"}', values: "120x40" }
      - { series: 'meridian_in_use_missing_images{instance="eu-1",list="prod"}', values: "2x40" }
      - { series: 'meridian_in_use_missing_images{instance="us-1",list="prod"}', values: "2x40" }
      - { series: 'meridian_in_use_missing_images{instance="eu-1",list="dev"}', values: "1x40" }
      - { series: 'meridian_in_use_missing_images{instance="us-1",list="dev"}', values: "0x40" }
    alert_rule_test:
      - { alertname: MeridianInUseListSilent, eval_time: 30m, exp_alerts: [] }
      - alertname: MeridianInUseListSilent
        eval_time: 37m
        exp_alerts:
          - exp_labels: { list: prod, severity: warning }
            exp_annotations:
              {
                summary: "The list prod of images in use has been silent for over 30 minutes, and keeps all that was pulled since. meridian status names it. If its platform is gone, remove it with meridian in-use rm.",
              }
      - alertname: MeridianInUseImagesMissing
        eval_time: 3m
        exp_alerts:
          - exp_labels: { list: prod, severity: warning }
            exp_annotations:
              { summary: "Images of the list prod that the registry does not have: 2. meridian status names the list." }

  - name: an image in use is reported once, with its deadline, and as blocked as soon as one node refuses it
    interval: 1m
    input_series:
      - {
          series: 'meridian_in_use_block_timestamp_seconds{instance="eu-1",list="prod",digest="sha256:a"}',
          values: "86400x4 0x5",
        }
      - {
          series: 'meridian_in_use_block_timestamp_seconds{instance="us-1",list="prod",digest="sha256:a"}',
          values: "86400x10",
        }
    alert_rule_test:
      - { alertname: MeridianInUseImageBlocked, eval_time: 3m, exp_alerts: [] }
      - alertname: MeridianInUseImageInGrace
        eval_time: 3m
        exp_alerts:
          - exp_labels: { list: prod, digest: "sha256:a", severity: warning }
            exp_annotations:
              summary: "From 1970-01-02 00:00:00 +0000 UTC, the security policy refuses sha256:a, which is in use. meridian in-use prod names it."
      - { alertname: MeridianInUseImageInGrace, eval_time: 7m, exp_alerts: [] }
      - alertname: MeridianInUseImageBlocked
        eval_time: 7m
        exp_alerts:
          - exp_labels: { list: prod, digest: "sha256:a", severity: critical }
            exp_annotations:
              summary: "The security policy refuses sha256:a, which is in use. meridian in-use prod names it."

  - name: a silent edge is reported once, but not one that another node hears, or that comes back
    interval: 1m
    input_series:
      - { series: 'meridian_edge_last_contact_seconds{instance="eu-1",edge="ship"}', values: "0+60x20" }
      - { series: 'meridian_edge_last_contact_seconds{instance="us-1",edge="ship"}', values: "0+60x20" }
      - { series: 'meridian_edge_last_contact_seconds{instance="eu-1",edge="shop-1"}', values: "0+60x20" }
      - { series: 'meridian_edge_last_contact_seconds{instance="us-1",edge="shop-1"}', values: "5x20" }
      - { series: 'meridian_edge_last_contact_seconds{instance="eu-1",edge="shop-2"}', values: "0+60x14 5x5" }
    alert_rule_test:
      - { alertname: MeridianEdgeSilent, eval_time: 14m, exp_alerts: [] }
      - alertname: MeridianEdgeSilent
        eval_time: 17m
        exp_alerts:
          - exp_labels: { edge: ship, severity: warning }
            exp_annotations: { summary: "The edge ship has not reported for over 15 minutes. meridian edges names it." }

  - name: failing edges are counted once, without those that are only behind
    interval: 1m
    input_series:
      - { series: 'meridian_edges{instance="eu-1",state="failing"}', values: "2x20" }
      - { series: 'meridian_edges{instance="us-1",state="failing"}', values: "2x20" }
      - { series: 'meridian_edges{instance="eu-1",state="behind"}', values: "7x20" }
    alert_rule_test:
      - { alertname: MeridianEdgesFailing, eval_time: 14m, exp_alerts: [] }
      - alertname: MeridianEdgesFailing
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: "Edges that fail to copy images: 2." }
