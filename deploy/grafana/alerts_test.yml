# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 30s
tests:
  - name: a cluster in order is silent
    interval: 30s
    input_series:
      - {series: 'up{job="shoal", instance="n1"}', values: '1x60'}
      - {series: 'shoal_raft_leader{instance="n1"}', values: '1x60'}
      - {series: 'shoal_raft_leader{instance="n2"}', values: '0x60'}
      - {series: 'shoal_raft_leader{instance="n3"}', values: '0x60'}
      - {series: 'shoal_raft_voters{instance="n1"}', values: '3x60'}
      - {series: 'shoal_raft_term{instance="n1"}', values: '2x60'}
      - {series: 'shoal_raft_stuck{instance="n1"}', values: '0x60'}
      - {series: 'shoal_cluster_nodes{instance="n1", status="ready"}', values: '3x60'}
      - {series: 'shoal_cluster_service_replicas_running{service="web"}', values: '3x60'}
      - {series: 'shoal_cluster_service_replicas_desired{service="web"}', values: '3x60'}
      - {series: 'shoal_vip_service_backends{instance="n1", service="web", network="app"}', values: '3x60'}
      - {series: 'shoal_reconcile_failed_objects{instance="n1", reconciler="vip"}', values: '0x60'}
      - {series: 'shoal_reconcile_last_pass_timestamp_seconds{instance="n1", reconciler="vip"}', values: '0+30x60'}
      - {series: 'shoal_node_in_cluster{instance="n1"}', values: '1x60'}
      - {series: 'shoal_gossip_suspect{instance="n1"}', values: '0x60'}
      - {series: 'shoal_certificate_not_after_timestamp_seconds{instance="n1"}', values: '7776000x60'}
      - {series: 'shoal_gossip_refused_total{instance="n1", reason="seal"}', values: '0x60'}
      - {series: 'shoal_peer_wrong_tokens_total{instance="n1"}', values: '0x60'}
      - {series: 'shoal_dns_upstream_failures_total{instance="n1", reason="timeout"}', values: '0+1x60'}
      - {series: 'shoal_dns_answer_seconds_count{instance="n1", source="upstream"}', values: '0+100x60'}
      - {series: 'shoal_disk_faults{instance="n1"}', values: '0x60'}
      - {series: 'shoal_disk_free_bytes{instance="n1", disk="images"}', values: '6000000000x60'}
      - {series: 'shoal_disk_size_bytes{instance="n1", disk="images"}', values: '80000000000x60'}
      - {series: 'shoal_build_info{instance="n1", version="1"}', values: '1x60'}
      - {series: 'shoal_cluster_job_failed{service="dump"}', values: '0x60'}
      - {series: 'shoal_cluster_job_overrun_seconds{service="dump"}', values: '0x60'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 25m
        exp_samples: []

  - name: each fault is told
    interval: 30s
    input_series:
      - {series: 'up{job="shoal", instance="n1"}', values: '0x60'}
      - {series: 'shoal_raft_leader{instance="n1"}', values: '0x60'}
      - {series: 'shoal_raft_voters{instance="n1"}', values: '3x60'}
      - {series: 'shoal_raft_term{instance="n1"}', values: '0+1x60'}
      - {series: 'shoal_raft_stuck{instance="n1"}', values: '1x60'}
      - {series: 'shoal_cluster_nodes{instance="n1", status="down"}', values: '1x60'}
      - {series: 'shoal_cluster_service_replicas_running{service="dead"}', values: '0x60'}
      - {series: 'shoal_cluster_service_replicas_desired{service="dead"}', values: '3x60'}
      - {series: 'shoal_cluster_service_replicas_running{service="few"}', values: '2x60'}
      - {series: 'shoal_cluster_service_replicas_desired{service="few"}', values: '3x60'}
      - {series: 'shoal_vip_service_backends{instance="n1", service="few", network="app"}', values: '0x60'}
      - {series: 'shoal_vip_service_backends{instance="n1", service="dead", network="app"}', values: '0x60'}
      - {series: 'shoal_reconcile_failed_objects{instance="n1", reconciler="vip"}', values: '2x60'}
      - {series: 'shoal_reconcile_last_pass_timestamp_seconds{instance="n1", reconciler="vip"}', values: '0x60'}
      - {series: 'shoal_node_in_cluster{instance="n1"}', values: '1x60'}
      - {series: 'shoal_gossip_suspect{instance="n1"}', values: '1x60'}
      - {series: 'shoal_gossip_refused_total{instance="n1", reason="seal"}', values: '0+900x60'}
      - {series: 'shoal_peer_wrong_tokens_total{instance="n1"}', values: '0+10x60'}
      - {series: 'shoal_dns_upstream_failures_total{instance="n1", reason="timeout"}', values: '0+90x60'}
      - {series: 'shoal_dns_answer_seconds_count{instance="n1", source="upstream"}', values: '0+100x60'}
      - {series: 'shoal_disk_faults{instance="n1"}', values: '1x60'}
      - {series: 'shoal_disk_free_bytes{instance="n1", disk="images"}', values: '4000000000x60'}
      - {series: 'shoal_disk_size_bytes{instance="n1", disk="images"}', values: '80000000000x60'}
      - {series: 'shoal_cluster_job_failed{service="dump"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="ShoalAgentDown"}', value: 1}
          - {labels: '{alertname="ShoalNoLeader"}', value: 1}
          - {labels: '{alertname="ShoalManagerMissing"}', value: 1}
          - {labels: '{alertname="ShoalManagerStuck"}', value: 1}
          - {labels: '{alertname="ShoalElections"}', value: 1}
          - {labels: '{alertname="ShoalNodeDown"}', value: 1}
          - {labels: '{alertname="ShoalServiceDown"}', value: 1}
          - {labels: '{alertname="ShoalServiceDegraded"}', value: 2}
          - {labels: '{alertname="ShoalVIPWithoutBackend"}', value: 1}
          - {labels: '{alertname="ShoalReconcileFailing"}', value: 1}
          - {labels: '{alertname="ShoalReconcileStuck"}', value: 1}
          - {labels: '{alertname="ShoalPeerSuspect"}', value: 1}
          - {labels: '{alertname="ShoalGossipRefused"}', value: 1}
          - {labels: '{alertname="ShoalWrongTokens"}', value: 1}
          - {labels: '{alertname="ShoalResolversFailing"}', value: 1}
          - {labels: '{alertname="ShoalDiskFault"}', value: 1}
          - {labels: '{alertname="ShoalDiskFills"}', value: 1}
          - {labels: '{alertname="ShoalJobFailed"}', value: 1}

  - name: no manager is left to say that there is no leader
    interval: 30s
    input_series:
      - {series: 'up{job="shoal", instance="n4"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ShoalNoLeader"}', value: 1}

  - name: what takes its time
    interval: 2m
    input_series:
      - {series: 'shoal_raft_leader{instance="n1"}', values: '1x800'}
      - {series: 'shoal_certificate_not_after_timestamp_seconds{instance="n1"}', values: '777600x800'}
      - {series: 'shoal_cluster_certificates{instance="n1", state="expiring"}', values: '1x800'}
      - {series: 'shoal_build_info{instance="n1", version="1"}', values: '1x800'}
      - {series: 'shoal_build_info{instance="n2", version="2"}', values: '1x800'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 26h
        exp_samples:
          - {labels: '{alertname="ShoalCertificateEnds"}', value: 1}
          - {labels: '{alertname="ShoalRouteCertificates"}', value: 1}
          - {labels: '{alertname="ShoalVersionsDiffer"}', value: 1}
