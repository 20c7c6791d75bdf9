# Each alert fires for a member that has its trouble, and none fires for one that is just below every limit:
#
#   promtool test rules .ci/alerts-test.yaml
#
# That the members export these metrics is a test of proof/e2e/tests/it/packaging.rs.
rule_files: [../packaging/monitoring/alerts.yaml]
tests:
  - name: below every limit
    interval: 1m
    input_series:
      - {series: 'up{job="quorate"}', values: 1x40}
      - {series: 'etcd_server_has_leader', values: 1x40}
      - {series: 'quorate_cluster_groups{kind="bucket",state="healthy"}', values: 9x40}
      - {series: 'quorate_cluster_groups{kind="bucket",state="no-quorum"}', values: 0x40}
      - {series: 'quorate_cluster_groups{kind="bucket",state="under-replicated"}', values: 0x40}
      - {series: 'quorate_cluster_refusing_groups{cause="disk-full"}', values: 0x40}
      - {series: 'quorate_cluster_broken_links', values: 0x40}
      - {series: 'quorate_cluster_dropouts{cause="disk-full"}', values: 0x40}
      - {series: 'quorate_cluster_refusing_groups{cause="at-limit"}', values: 1x40}
      - {series: 'quorate_cluster_groups{instance="a",kind="bucket",state="no-copy"}', values: 1x40}
      - {series: 'quorate_cluster_in_minority{instance="a"}', values: 1x40}
      - {series: 'quorate_cluster_in_minority{instance="b"}', values: 0x40}
      - {series: 'quorate_disk_used_bytes{disk="data"}', values: 79x40}
      - {series: 'quorate_disk_free_bytes{disk="data"}', values: 21x40}
      - {series: 'etcd_network_active_peers', values: 1x40}
      - {series: 'etcd_server_leader_changes_seen_total', values: 5x40}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes', values: 79x40}
      - {series: 'etcd_server_quota_backend_bytes', values: 100x40}
      - {series: 'quorate_keyspace_quota_used_percent{keyspace="tenant"}', values: 79x40}
      - {series: 'quorate_wal_damaged_places', values: 0x40}
      - {series: 'quorate_log_repairing', values: 0x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.008"}', values: 0+10x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.016"}', values: 0+10x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"}', values: 0+10x40}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{le="0.1"}', values: 0+10x40}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{le="0.2"}', values: 0+10x40}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{le="+Inf"}', values: 0+10x40}
      - {series: 'etcd_server_proposals_pending', values: 1000x40}
      - {series: 'etcd_server_proposals_committed_total', values: 10000x40}
      - {series: 'etcd_server_proposals_applied_total', values: 0x40}
      - {series: 'grpc_server_handled_total{grpc_code="OK"}', values: 0+96x40}
      - {series: 'grpc_server_handled_total{grpc_code="Unavailable"}', values: 0+4x40}
      - {series: 'quorate_files_missing_blocks', values: 5x40}
      - {series: 'quorate_files_fetched_blocks_total', values: 0+1x40}
      - {series: 'quorate_files_damaged_blocks_total', values: 3x40}
      - {series: 'quorate_files_disk_failed', values: 0x40}
      - {series: 'quorate_files_counted', values: 1x40}
      - {series: 'quorate_files_full', values: 0x40}
      - {series: 'quorate_files_differing_buckets', values: 0x40}
      - {series: 'quorate_files_fragment_mismatches_total', values: 3x40}
      - {series: 'quorate_s3_requests_total{operation="GetObject",status="404"}', values: 0+50x40}
      - {series: 'quorate_s3_requests_total{operation="PutObject",status="501"}', values: 0+46x40}
      - {series: 'quorate_s3_requests_total{operation="PutObject",status="503"}', values: 0+4x40}
      - {series: 'quorate_s3_requests_total{operation="Health",status="503"}', values: 0+60x40}
      - {series: 'quorate_streams_tail_bytes{shard="shard/0"}', values: 62000000x40}
      - {series: 'quorate_streams_tail_bytes{shard="shard/1"}', values: 62000000x40}
      - {series: 'quorate_streams_requests_total{call="Produce"}', values: 0+100x40}
      - {series: 'quorate_streams_errors_total{call="Produce"}', values: 0+4x40}
      - {series: 'quorate_streams_requests_total{call="JoinGroup"}', values: 0+2x40}
      - {series: 'quorate_streams_errors_total{call="JoinGroup"}', values: 0+1x40}
      - {series: 'quorate_streams_group_lag_records{group="near"}', values: 90000+100x40}
      - {series: 'quorate_streams_group_lag_records{group="catching-up"}', values: 900000-100x40}
      - {series: 'quorate_streams_group_lag_records{group="steady"}', values: 900000x40}
      - {series: 'process_open_fds{job="quorate"}', values: 79x40}
      - {series: 'process_max_fds{job="quorate"}', values: 100x40}
      - {series: 'quorate_cache_full{cache="jobs"}', values: 0x40}
      - {series: 'quorate_cache_has_leader{cache="jobs"}', values: 1x40}
      - {series: 'quorate_cache_damaged{cache="jobs"}', values: 0x40}
      - {series: 'quorate_cache_loading{cache="jobs"}', values: 0x40}
      - {series: 'quorate_cache_listening{cache="jobs"}', values: 1x40}
      - {series: 'quorate_mirror_ring_successors{job="fleet",instance="a"}', values: 1x40}
      - {series: 'quorate_mirror_ring_successors{job="fleet",instance="b"}', values: 1x40}
      - {series: 'quorate_mirror_ring_successors{job="single"}', values: 0x40}
      - {series: 'quorate_mirror_wrong_digests_total', values: 2x40}
      - {series: 'quorate_mirror_failed_pulls_total', values: 0+9x40}
      - {series: 'quorate_mirror_bytes_from_peers_total', values: 0+9x40}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 35m, exp_samples: []}
  - name: past every limit
    interval: 1m
    input_series:
      - {series: 'up{job="quorate"}', values: 0x40}
      - {series: 'etcd_server_has_leader', values: 0x40}
      - {series: 'quorate_cluster_groups{kind="bucket",state="healthy"}', values: 0x40}
      - {series: 'quorate_cluster_groups{kind="bucket",state="no-quorum"}', values: 1x40}
      - {series: 'quorate_cluster_groups{kind="bucket",state="under-replicated"}', values: 1x40}
      - {series: 'quorate_cluster_refusing_groups{cause="disk-full"}', values: 1x40}
      - {series: 'quorate_cluster_broken_links', values: 1x40}
      - {series: 'quorate_cluster_dropouts{cause="disk-full"}', values: 1x40}
      - {series: 'quorate_cluster_in_minority', values: 1x40}
      - {series: 'quorate_disk_used_bytes{disk="data"}', values: 81x40}
      - {series: 'quorate_disk_free_bytes{disk="data"}', values: 19x40}
      - {series: 'etcd_network_active_peers', values: 0x40}
      - {series: 'etcd_server_leader_changes_seen_total', values: 0+1x40}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes', values: 81x40}
      - {series: 'etcd_server_quota_backend_bytes', values: 100x40}
      - {series: 'quorate_keyspace_quota_used_percent{keyspace="tenant"}', values: 81x40}
      - {series: 'quorate_wal_damaged_places', values: 1x40}
      - {series: 'quorate_log_repairing', values: 1x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.008"}', values: 0x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.016"}', values: 0+10x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"}', values: 0+10x40}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{le="0.1"}', values: 0x40}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{le="0.2"}', values: 0+10x40}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{le="+Inf"}', values: 0+10x40}
      - {series: 'etcd_server_proposals_pending', values: 1001x40}
      - {series: 'etcd_server_proposals_committed_total', values: 10001x40}
      - {series: 'etcd_server_proposals_applied_total', values: 0x40}
      - {series: 'grpc_server_handled_total{grpc_code="OK"}', values: 0+94x40}
      - {series: 'grpc_server_handled_total{grpc_code="Unavailable"}', values: 0+6x40}
      - {series: 'quorate_files_missing_blocks', values: 5x40}
      - {series: 'quorate_files_fetched_blocks_total', values: 7x40}
      - {series: 'quorate_files_damaged_blocks_total', values: 0+1x40}
      - {series: 'quorate_files_disk_failed', values: 1x40}
      - {series: 'quorate_files_counted', values: 0x40}
      - {series: 'quorate_files_full', values: 1x40}
      - {series: 'quorate_files_differing_buckets', values: 1x40}
      - {series: 'quorate_files_fragment_mismatches_total', values: 0x20 1x19}
      - {series: 'quorate_s3_requests_total{operation="GetObject",status="200"}', values: 0+94x40}
      - {series: 'quorate_s3_requests_total{operation="GetObject",status="500"}', values: 0+3x40}
      - {series: 'quorate_s3_requests_total{operation="PutObject",status="507"}', values: 0+3x40}
      - {series: 'quorate_s3_requests_total{operation="Health",status="200"}', values: 0+60x40}
      - {series: 'quorate_streams_tail_bytes{shard="shard/0"}', values: 0x40}
      - {series: 'quorate_streams_tail_bytes{shard="shard/1"}', values: 64000000x40}
      - {series: 'quorate_streams_requests_total{call="Produce"}', values: 0+100x40}
      - {series: 'quorate_streams_errors_total{call="Produce"}', values: 0+6x40}
      # Another member takes over the measuring.
      - {series: 'quorate_streams_group_lag_records{group="g",instance="a"}', values: 100001+100x24 stale}
      - {series: 'quorate_streams_group_lag_records{group="g",instance="b"}', values: _x25 102501+100x15}
      - {series: 'process_open_fds{job="quorate"}', values: 81x40}
      - {series: 'process_max_fds{job="quorate"}', values: 100x40}
      - {series: 'quorate_cache_full{cache="jobs"}', values: 1x40}
      - {series: 'quorate_cache_has_leader{cache="jobs"}', values: 0x40}
      - {series: 'quorate_cache_damaged{cache="jobs"}', values: 1x40}
      - {series: 'quorate_cache_loading{cache="jobs"}', values: 1x40}
      - {series: 'quorate_cache_listening{cache="jobs"}', values: 0x40}
      - {series: 'quorate_mirror_ring_successors{job="fleet",instance="a"}', values: 0x40}
      - {series: 'quorate_mirror_ring_successors{job="fleet",instance="b"}', values: 1x40}
      - {series: 'quorate_mirror_ring_successors{job="single"}', values: 0x40}
      - {series: 'quorate_mirror_wrong_digests_total', values: 0x20 1x19}
      - {series: 'quorate_mirror_failed_pulls_total', values: 0+9x40}
      - {series: 'quorate_mirror_bytes_from_peers_total', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="QuorateMemberDown"}', value: 1}
          - {labels: '{alertname="QuorateNoLeader"}', value: 1}
          - {labels: '{alertname="QuorateGroupsUnavailable"}', value: 1}
          - {labels: '{alertname="QuorateGroupsRefusing"}', value: 1}
          - {labels: '{alertname="QuorateLinkBroken"}', value: 1}
          - {labels: '{alertname="QuorateMemberDroppedOut"}', value: 1}
          - {labels: '{alertname="QuorateGroupsUnderReplicated"}', value: 1}
          - {labels: '{alertname="QuorateDiskNearlyFull"}', value: 1}
          - {labels: '{alertname="QuoratePeerUnreachable"}', value: 1}
          - {labels: '{alertname="QuorateLeaderChanges"}', value: 1}
          - {labels: '{alertname="QuorateQuotaNearlyUsed"}', value: 2}
          - {labels: '{alertname="QuorateDiskDamaged"}', value: 1}
          - {labels: '{alertname="QuorateLogNotRepaired"}', value: 1}
          - {labels: '{alertname="QuorateSlowDisk"}', value: 1}
          - {labels: '{alertname="QuorateSlowNetwork"}', value: 1}
          - {labels: '{alertname="QuorateWritesWait"}', value: 1}
          - {labels: '{alertname="QuorateApplyBehind"}', value: 1}
          - {labels: '{alertname="QuorateRequestsFail"}', value: 1}
          - {labels: '{alertname="QuorateS3RequestsFail"}', value: 1}
          - {labels: '{alertname="QuorateBucketReplicasDiffer"}', value: 1}
          - {labels: '{alertname="QuorateBlocksMissing"}', value: 1}
          - {labels: '{alertname="QuorateBlocksDamaged"}', value: 1}
          - {labels: '{alertname="QuorateBlockDiskFailing"}', value: 1}
          - {labels: '{alertname="QuorateBlocksUncounted"}', value: 1}
          - {labels: '{alertname="QuorateObjectStoreFull"}', value: 1}
          - {labels: '{alertname="QuorateFragmentMismatch"}', value: 1}
          - {labels: '{alertname="QuorateFilesNearlyUsed"}', value: 1}
          - {labels: '{alertname="QuorateProducersWait"}', value: 1}
          - {labels: '{alertname="QuorateKafkaRequestsFail"}', value: 1}
          - {labels: '{alertname="QuorateConsumersFallBehind"}', value: 1}
          - {labels: '{alertname="QuorateCacheFull"}', value: 1}
          - {labels: '{alertname="QuorateCacheNoLeader"}', value: 1}
          - {labels: '{alertname="QuorateCacheDamaged"}', value: 1}
          - {labels: '{alertname="QuorateCacheLoading"}', value: 1}
          - {labels: '{alertname="QuorateCachePortClosed"}', value: 1}
          - {labels: '{alertname="QuorateMirrorAlone"}', value: 1}
          - {labels: '{alertname="QuorateMirrorCannotPull"}', value: 1}
          - {labels: '{alertname="QuorateMirrorWrongDigest"}', value: 1}

  - name: backups, certificates and applications over two days
    interval: 4m
    input_series:
      - {series: 'quorate_last_backup_timestamp_seconds{job="never"}', values: 0x600}
      - {series: 'quorate_last_backup_timestamp_seconds{job="once"}', values: 1x600}
      # Another cluster of the same job silences neither.
      - {series: 'quorate_last_backup_timestamp_seconds{job="never",cluster_identity="b"}', values: 1x360 86400x240}
      - {series: 'quorate_last_backup_timestamp_seconds{job="once",cluster_identity="b"}', values: 1x360 86400x240}
      - {series: 'quorate_last_backup_timestamp_seconds{job="daily",instance="a"}', values: 1x360 86400x240}
      # Members that lag raise no alert.
      - {series: 'quorate_last_backup_timestamp_seconds{job="daily",instance="b"}', values: 1x600}
      - {series: 'quorate_last_backup_timestamp_seconds{job="daily",instance="c"}', values: 0x600}
      # These expire after 15.5 and 90 days.
      - {series: 'quorate_certificate_expiry_timestamp_seconds{file="cert-file"}', values: 1339200x600}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{file="peer-cert-file"}', values: 7776000x600}
      - {series: 'quorate_application_full{application="shop",instance="a"}', values: 0x540 1x60}
      - {series: 'quorate_application_full{application="shop",instance="b"}', values: 0x540 1x60}
      - {series: 'quorate_application_full{application="billing"}', values: 0x600}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 35h
        exp_samples: []
      - expr: count by (alertname, job, file, application) (ALERTS{alertstate="firing"})
        eval_time: 37h
        exp_samples:
          - {labels: '{alertname="QuorateNoBackup",job="never"}', value: 1}
          - {labels: '{alertname="QuorateBackupOld",job="once"}', value: 1}
          - {labels: '{alertname="QuorateCertificateExpires",file="cert-file"}', value: 1}
          - {labels: '{alertname="QuorateApplicationFull",application="shop"}', value: 1}

  - name: a conversion over seven hours
    interval: 4m
    input_series:
      - {series: 'quorate_files_conversion_held_up{instance="stuck"}', values: 1x105}
      - {series: 'quorate_files_conversion_held_up{instance="twice"}', values: 1x50 0x2 1x51}
      - {series: 'quorate_files_conversion_held_up{instance="never"}', values: 0x105}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5h55m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 7h
        exp_samples:
          - {labels: '{alertname="QuorateConversionHeldUp",instance="stuck"}', value: 1}
