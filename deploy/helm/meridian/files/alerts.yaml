# Prometheus alerting rules. docs/reference/monitoring.md says what to do about each.
groups:
  - name: meridian-availability
    rules:
      - alert: MeridianNodeDown
        expr: up{job="meridian"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus."
      # Kubernetes discovery drops a pod that has no address, so it has no `up` either. These two cover that.
      - alert: MeridianNodesAbsent
        expr: absent(up{job="meridian"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus finds no node to scrape."
      - alert: MeridianMembersMissing
        expr: max(sum without (status) (meridian_members{status=~"suspect|dead"})) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Members that do not answer the other nodes: {{ $value }}."
      - alert: MeridianRegionUnreachable
        expr: max by (source, target) (meridian_region_reachable_nodes) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Region {{ $labels.source }} reaches no node of {{ $labels.target }}."
      - alert: MeridianWriteConcernFailing
        expr: count by (rule) (meridian_write_concern_failing == 1)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Pushes under rule {{ $labels.rule }} fail: bring a region back, or lower the write concern."
      - alert: MeridianLinkStalled
        expr: meridian_peer_link_stalled == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No layers arrive at {{ $labels.instance }} from {{ $labels.peer }}, which answers: check the MTU."
      - alert: MeridianWritesRefused
        expr: meridian_fenced == 1 or meridian_writes_held{reason!="leaving"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} refuses pushes: {{ or $labels.reason "fenced" }}.'
      - alert: MeridianOperationFailing
        expr: meridian_operation_failing == 1 unless ignoring (operation) meridian_fenced == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} fails its self-test of {{ $labels.operation }}."
      - alert: MeridianErrorRateHigh
        expr: |
          sum by (instance) (rate(meridian_http_requests_total{route=~"/v2.*", code=~"5.."}[5m]))
            / sum by (instance) (rate(meridian_http_requests_total{route=~"/v2.*"}[5m])) > 0.05
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} fails {{ $value | humanizePercentage }} of its registry requests."
      - alert: MeridianClientsWaiting
        expr: sum without (direction) (rate(meridian_http_queue_seconds_total[5m])) > 50
        labels: { severity: warning }
        annotations:
          summary: "Clients of {{ $labels.instance }} wait for their layers: its region needs more cores or nodes."
      - alert: MeridianClientsRefused
        expr: increase(meridian_http_limit_refusals_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has refused clients: raise {{ $labels.limit }}."
      - alert: MeridianWorkerFailing
        expr: >-
          max without (state) (meridian_worker_state{state="failing"}) == 1
          unless ignoring (state)
          (meridian_worker_state{worker=~"webhook-.*"} and on (instance) meridian_webhook_failing == 1)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The worker {{ $labels.worker }} of {{ $labels.instance }} keeps failing."
      - alert: MeridianWebhookFailing
        expr: meridian_webhook_failing == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Events of {{ $labels.instance }} wait for webhook {{ $labels.endpoint }}."
      - alert: MeridianWebhookEventsUndelivered
        expr: increase(meridian_webhook_deliveries_total{result=~"rejected|expired"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} gave up {{ $labels.result }} events for webhook {{ $labels.endpoint }}."
      - alert: MeridianCertificateExpiring
        expr: meridian_certificate_renewal_due_timestamp_seconds - time() < 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.listener }} certificate of {{ $labels.instance }} is due for renewal, or one of its CAs is."
      - alert: MeridianRobotExpiring
        expr: min by (state) (abs(meridian_robot_expiry_timestamp_seconds - time())) < 14 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'A robot {{ if eq $labels.state "valid" }}has under 14 days left{{ else }}has expired{{ end }}; meridian status names it.'
      - alert: MeridianGateWithoutScanner
        expr: count(meridian_gate_without_scanner{cause="none"} == 1)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "A security rule needs scans, but no member can scan its images."
      - alert: MeridianScannerUnreachable
        expr: meridian_gate_without_scanner{cause="unreachable"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches no working scanner, so its gates cannot judge new images."
      - alert: MeridianScannerFailing
        expr: meridian_scanner_failing == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The scanner of {{ $labels.instance }} does not work."
      - alert: MeridianScannerDatabaseStale
        expr: meridian_scanner_database_stale == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The vulnerability database of {{ $labels.instance }} is over a week old."

  - name: meridian-replication
    rules:
      - alert: MeridianReplicationLagHigh
        expr: max by (source, target) (meridian_replication_lag_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Region {{ $labels.target }} is {{ $value | humanizeDuration }} behind {{ $labels.source }}."
      - alert: MeridianReplicationStuck
        # A blob counts as copied only when it is complete, so a large one shows its progress in the received bytes.
        expr: |
          meridian_placement_pending_bytes > 0
            unless increase(meridian_placement_copied_bytes_total[5m]) > 0
            unless on (instance) increase(meridian_wan_bytes_total{kind="blob"}[5m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has layers to copy and receives none."
      - alert: MeridianChangesNotApplied
        expr: meridian_parked_origins > 0 or meridian_unapplied_changes > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has changes that it does not apply: {{ $labels.reason }}."
      - alert: MeridianPolicyUnreadable
        expr: meridian_policy_unreadable > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot read the cluster's policy."
      - alert: MeridianTooFewCopies
        expr: max(meridian_images_under_replicated) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Images with fewer copies than the policy asks for: {{ $value }}."
      - alert: MeridianImagesUnavailable
        expr: meridian_images_unavailable > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Images that cannot be pulled from {{ $labels.instance }}: {{ $value }}."

  - name: meridian-storage
    rules:
      - alert: MeridianDiskFillingUp
        # The disk cache of a node on a bucket gives its space back.
        expr: >-
          predict_linear(meridian_storage_free_bytes[6h], 86400) < 0
          unless predict_linear(meridian_storage_free_bytes[6h], 86400) + predict_linear(meridian_s3_cache_bytes[6h], 86400) >= 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day."
      - alert: MeridianDiskAlmostFull
        expr: meridian_storage_free_bytes < 2^30 or meridian_placement_paused == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full."
      - alert: MeridianCorruption
        # A repair often ends between two scrapes.
        expr: meridian_blobs_lost > 0 or increase(meridian_blobs_mended_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found corrupt or missing blobs."
      - alert: MeridianCollectionStalled
        expr: meridian_gc_stalled_seconds > 6 * 3600
        labels: { severity: warning }
        annotations:
          summary: "Garbage collection on {{ $labels.instance }} has been stalled for over 6 hours."
      - alert: MeridianBackupsStopped
        # The chart's CronJob, as kube-state-metrics sees it: its last run has not succeeded, or none is started.
        expr: |
          (
            max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time{cronjob=~".*meridian.*-backup"})
              unless max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time)
                <= max by (namespace, cronjob) (kube_cronjob_status_last_successful_time)
            or max by (namespace, cronjob) (kube_cronjob_spec_suspend{cronjob=~".*meridian.*-backup"}) == 1
            or max by (namespace, cronjob) (kube_cronjob_next_schedule_time{cronjob=~".*meridian.*-backup"}) < time()
          )
          unless on (namespace, cronjob) time() - kube_cronjob_status_last_successful_time < 3600
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "The CronJob {{ $labels.namespace }}/{{ $labels.cronjob }} has stopped taking backups."
      - alert: MeridianRetentionPaused
        # Longer than the hour's pause after a crash, and than the default of gc.absentAfter.
        expr: max by (kind) (meridian_retention_paused) > 0
        for: 90m
        labels: { severity: warning }
        annotations:
          summary: "Retention does not delete what has expired: {{ $labels.kind }}."
      - alert: MeridianQuotaNearlyFull
        expr: max(meridian_quotas_nearly_full) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Quotas that are at least 85% used: {{ $value }}."

  - name: meridian-upstreams
    rules:
      - alert: MeridianUpstreamFailing
        expr: >-
          sum without (kind) (rate(meridian_upstream_errors_total[10m])) / rate(meridian_upstream_requests_total[10m]) > 0.5
          or sum without (kind) (rate(meridian_upstream_errors_total{kind="limited"}[10m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The upstream {{ $labels.upstream }} fails or limits the calls of {{ $labels.instance }}."
      - alert: MeridianSyncBehind
        expr: meridian_sync_behind_seconds > 3600
        labels: { severity: warning }
        annotations:
          summary: "The rule {{ $labels.rule }} on {{ $labels.instance }} has been behind or failing for over an hour."

  # Every node has all lists, and one that is partitioned has old reports.
  - name: meridian-in-use
    rules:
      - alert: MeridianInUseListSilent
        expr: min by (list) (meridian_in_use_report_age_seconds) > 1800
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The list {{ $labels.list }} of images in use has been silent for over 30 minutes, and keeps all that was pulled since. meridian status names it. If its platform is gone, remove it with meridian in-use rm."
      - alert: MeridianInUseImagesMissing
        expr: min by (list) (meridian_in_use_missing_images) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Images of the list {{ $labels.list }} that the registry does not have: {{ $value }}. meridian status names the list."
      - alert: MeridianInUseImageBlocked
        expr: min by (list, digest) (meridian_in_use_block_timestamp_seconds) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The security policy refuses {{ $labels.digest }}, which is in use. meridian in-use {{ $labels.list }} names it."
      - alert: MeridianInUseImageInGrace
        expr: min by (list, digest) (meridian_in_use_block_timestamp_seconds) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "From {{ $value | humanizeTimestamp }}, the security policy refuses {{ $labels.digest }}, which is in use. meridian in-use {{ $labels.list }} names it."

  # Every node of a hub lists all edges, and one that is partitioned has old reports.
  - name: meridian-edges
    rules:
      - alert: MeridianEdgeSilent
        expr: min by (edge) (meridian_edge_last_contact_seconds) > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The edge {{ $labels.edge }} has not reported for over 15 minutes. meridian edges names it."
      - alert: MeridianEdgesFailing
        expr: max(meridian_edges{state="failing"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Edges that fail to copy images: {{ $value }}."
