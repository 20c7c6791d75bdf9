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
          - {labels: '{alertname="QuorateBlocksMissing"}', value: 1}
          - {labels: '{alertname="QuorateBlocksDamaged"}', value: 1}
          - {labels: '{alertname="QuorateBlockDiskFailing"}', value: 1}
          - {labels: '{alertname="QuorateBlocksUncounted"}', value: 1}
          - {labels: '{alertname="QuorateObjectStoreFull"}', value: 1}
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
