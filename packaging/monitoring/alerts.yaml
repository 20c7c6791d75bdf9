# Alerts for Prometheus: name this file in `rule_files`. Metrics have etcd's names, so select the job if the same Prometheus also
# scrapes etcd. docs/operate/runbook.md says what to do about each.
groups:
  - name: quorate
    rules:
      - alert: QuorateMemberDown
        expr: up{job=~".*quorate.*"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer. A cluster of three survives no second loss."
      - alert: QuorateNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader: it serves neither reads nor writes."
      - alert: QuorateGroupsUnavailable
        # A member that is cut off is not believed while another one reaches a majority.
        expr: >-
          sum by (job, instance, kind) (quorate_cluster_groups{state=~"no-.*"}) > 0
          unless on (job, instance) (quorate_cluster_in_minority == 1 and on (job) quorate_cluster_in_minority == 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} groups of the kind {{ $labels.kind }} are not served, as {{ $labels.instance }} sees it: see quorate status."
      - alert: QuorateGroupsRefusing
        expr: max by (job, cause) (quorate_cluster_refusing_groups{cause!~"importing|at-limit|moved"}) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} groups refuse their clients ({{ $labels.cause }}): see quorate status."
      - alert: QuorateLinkBroken
        expr: max by (job) (quorate_cluster_broken_links) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} pairs of running members do not reach each other: see quorate status."
      - alert: QuorateMemberDroppedOut
        expr: max by (job, cause) (quorate_cluster_dropouts) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members run, but take no part ({{ $labels.cause }}): see quorate status."
      - alert: QuorateGroupsUnderReplicated
        expr: sum by (job, instance, kind) (quorate_cluster_groups{state=~"under-replicated|unknown"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} groups of the kind {{ $labels.kind }} lack a current replica: see quorate status."
      - alert: QuorateDiskNearlyFull
        expr: quorate_disk_used_bytes / (quorate_disk_used_bytes + quorate_disk_free_bytes) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.disk }} disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
      - alert: QuoratePeerUnreachable
        expr: etcd_network_active_peers == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no connection to the member {{ $labels.Remote }}."
      - alert: QuorateLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.instance }} keeps changing: the network or a disk is too slow for --election-timeout."
      - alert: QuorateQuotaNearlyUsed
        expr: >-
          etcd_mvcc_db_total_size_in_use_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.8
          or quorate_keyspace_quota_used_percent / 100 > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Keyspace {{ or $labels.keyspace `default` }} on {{ $labels.instance }} has used {{ $value | humanizePercentage }} of its quota. At 100 % writes are refused."
      - alert: QuorateDiskDamaged
        expr: quorate_wal_damaged_places > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has damaged the log: restart this member while the others are well."
      - alert: QuorateLogNotRepaired
        expr: quorate_log_repairing == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not get back what its log has lost: a majority of intact members is needed."
      - alert: QuorateSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "fdatasync takes {{ $value | humanizeDuration }} on {{ $labels.instance }} (p99), and all writes wait for it."
      - alert: QuorateSlowNetwork
        expr: histogram_quantile(0.99, sum by (job, instance, To, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket[5m]))) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} waits {{ $value | humanizeDuration }} for answers of the member {{ $labels.To }} (p99)."
      - alert: QuorateWritesWait
        expr: etcd_server_proposals_pending > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} writes wait at {{ $labels.instance }}: it is overloaded, or there is no majority."
      - alert: QuorateApplyBehind
        expr: etcd_server_proposals_committed_total - etcd_server_proposals_applied_total > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} committed changes to apply, and serves older data than the others."
      - alert: QuorateRequestsFail
        expr: |
          sum by (job, instance) (rate(grpc_server_handled_total{grpc_code=~"Unavailable|Internal|DataLoss|ResourceExhausted"}[5m]))
            / sum by (job, instance) (rate(grpc_server_handled_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail."
      - alert: QuorateS3RequestsFail
        # 501 refuses a feature. The probes of a balancer would dilute the share.
        expr: |
          sum by (job, instance) (rate(quorate_s3_requests_total{operation!="Health",status=~"5..",status!="501"}[5m]))
            / sum by (job, instance) (rate(quorate_s3_requests_total{operation!="Health"}[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the S3 requests to {{ $labels.instance }} fail: its log has the causes."
      - alert: QuorateBucketReplicasDiffer
        expr: quorate_files_differing_buckets > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} buckets differ between {{ $labels.instance }} and other members: see quorate files status."
      - alert: QuorateBlocksMissing
        # A member that is being filled lacks blocks, too, but fetches them.
        expr: quorate_files_missing_blocks > 0 and rate(quorate_files_fetched_blocks_total[5m]) == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks {{ $value }} blocks of objects and cannot fetch them: see quorate files status."
      - alert: QuorateBlocksDamaged
        expr: increase(quorate_files_damaged_blocks_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has damaged blocks of objects: check it."
      - alert: QuorateBlockDiskFailing
        expr: quorate_files_disk_failed == 1 or increase(quorate_files_failed_reads_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk with the blocks of {{ $labels.instance }} fails or cannot be used: see quorate files status."
      - alert: QuorateBlocksUncounted
        expr: quorate_files_counted == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot tell which blocks of objects it lacks: see quorate files status."
      - alert: QuorateObjectStoreFull
        expr: quorate_files_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.instance }} is full, and takes no more objects: delete some, or add members."
      - alert: QuorateConversionHeldUp
        # A member that restarts or is replaced holds it up, too. The data keeps its old form meanwhile.
        expr: quorate_files_conversion_held_up == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot convert blocks of objects: see quorate files erasure."
      - alert: QuorateFragmentMismatch
        # The member that counts a mismatch has read the fragment, and need not be the one that holds it.
        expr: increase(quorate_files_fragment_mismatches_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found a wrong fragment: run quorate files scrub --deep."
      - alert: QuorateFilesNearlyUsed
        expr: process_open_fds{job=~".*quorate.*"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its files and connections: see LimitNOFILE."
      - alert: QuorateProducersWait
        # At 64 MiB. The average also finds tails that are emptied, but fill up again at once.
        expr: max by (job, instance) (avg_over_time(quorate_streams_tail_bytes[5m])) > 60 * 2^20
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Records do not move into the volumes fast enough, as {{ $labels.instance }} sees it, and producers wait."
      - alert: QuorateKafkaRequestsFail
        expr: |
          sum by (job, instance, call) (rate(quorate_streams_errors_total{call=~"Produce|Fetch"}[5m]))
            / sum by (job, instance, call) (rate(quorate_streams_requests_total{call=~"Produce|Fetch"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of Kafka's {{ $labels.call }} requests to {{ $labels.instance }} fail."
      - alert: QuorateConsumersFallBehind
        # One member reports the lag, and not always the same. Adjust the limit to your topics.
        expr: |
          max by (job, group) (quorate_streams_group_lag_records) > 100000
            and max by (job, group) (quorate_streams_group_lag_records) > max by (job, group) (quorate_streams_group_lag_records offset 15m)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The consumer group {{ $labels.group }} is {{ $value | humanize }} records behind, and its lag grows."
      - alert: QuorateCacheFull
        expr: max by (job, cache) (quorate_cache_full) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The cache {{ $labels.cache }} is nearly full and can evict nothing: at its limit it refuses writes."
      - alert: QuorateCacheNoLeader
        expr: quorate_cache_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no leader of the cache {{ $labels.cache }}."
      - alert: QuorateCacheDamaged
        expr: quorate_cache_damaged == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot load its replica of the cache {{ $labels.cache }}."
      - alert: QuorateCacheLoading
        expr: quorate_cache_loading == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is still loading the cache {{ $labels.cache }}."
      - alert: QuorateCachePortClosed
        expr: quorate_cache_listening == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot open the port of the cache {{ $labels.cache }}."
      - alert: QuorateNoBackup
        expr: max by (job, cluster_identity) (quorate_last_backup_timestamp_seconds) == 0
        for: 36h
        labels: {severity: warning}
        annotations:
          summary: "The cluster {{ $labels.job }} has no record of a complete backup."
      - alert: QuorateBackupOld
        # This allows for a daily run that takes up to 11 hours.
        expr: time() - (max by (job, cluster_identity) (quorate_last_backup_timestamp_seconds) > 0) > 36 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last complete backup of {{ $labels.job }} began {{ $value | humanizeDuration }} ago."
      - alert: QuorateCertificateExpires
        # With a --certificate-lifetime of three weeks or less, lower the limit to a third of that.
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate in the {{ $labels.file }} of {{ $labels.instance }} has {{ $value | humanizeDuration }} left."
      - alert: QuorateApplicationFull
        expr: max by (job, application) (quorate_application_full) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The application {{ $labels.application }} is above its quota of bytes, and cannot add data."
      - alert: QuorateMirrorAlone
        # Give each ring a job of its own.
        expr: quorate_mirror_ring_successors == 0 and on (job) count by (job) (quorate_mirror_ring_successors) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.instance }} reaches no other one, and fetches everything from the origins."
      - alert: QuorateMirrorCannotPull
        expr: increase(quorate_mirror_failed_pulls_total[15m]) > 10 and increase(quorate_mirror_bytes_from_peers_total[15m]) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.instance }} cannot connect to its peers over TCP."
      - alert: QuorateMirrorWrongDigest
        expr: increase(quorate_mirror_wrong_digests_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The mirror {{ $labels.instance }} has cut a download whose bytes did not have their digest."
