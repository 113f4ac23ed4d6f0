# Alert rules for one cluster of Shoal, whose agents are scraped as job "shoal".
# Tested by alerts_test.yml: promtool test rules alerts_test.yml
groups:
  - name: shoal
    rules:
      - alert: ShoalAgentDown
        expr: up{job="shoal"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The agent at {{ $labels.instance }} does not answer"
          description: "Tasks and connections of the node go on without it, but nothing is changed or repaired there. See 'systemctl status shoal' on the node."
      - alert: ShoalNoLeader
        expr: (sum(shoal_raft_leader) or vector(0)) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The managers have no leader"
          description: "What runs goes on; nothing can be changed, and no replica is replaced. Bring a majority of the managers back, or see docs/operate/recovery.md."
      - alert: ShoalManagerMissing
        expr: (max(shoal_raft_voters) - count(shoal_raft_leader)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} of the managers are not scraped"
          description: "With a majority of them gone the cluster can't be changed any more."
      - alert: ShoalManagerStuck
        expr: shoal_raft_stuck == 1
        labels: {severity: critical}
        annotations:
          summary: "The manager at {{ $labels.instance }} can't read the managers' log"
          description: "A newer version wrote it: upgrade shoal on this node."
      - alert: ShoalElections
        expr: changes((max(shoal_raft_term))[15m:30s]) > 4
        labels: {severity: warning}
        annotations:
          summary: "The managers elect leaders again and again"
          description: "{{ $value }} terms in 15 minutes: see whether a manager or its disk is overloaded, or loses packets."
      - alert: ShoalNodeDown
        expr: sum(shoal_cluster_nodes{status="down"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes are down"
          description: "'shoal node ls' names them."
      - alert: ShoalServiceDown
        expr: >-
          shoal_cluster_service_replicas_running == 0 and shoal_cluster_service_replicas_desired > 0
          unless shoal_cluster_service_replicas_resting > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No replica of service {{ $labels.service }} runs"
          description: "'shoal svc ps {{ $labels.service }}' says why."
      - alert: ShoalServiceDegraded
        expr: >-
          shoal_cluster_service_replicas_running < shoal_cluster_service_replicas_desired
          unless shoal_cluster_service_replicas_running + shoal_cluster_service_replicas_resting >= shoal_cluster_service_replicas_desired
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} has only {{ $value }} replicas that run"
          description: "'shoal svc ps {{ $labels.service }}' says why."
      - alert: ShoalJobFailed
        expr: shoal_cluster_job_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "The last run of job {{ $labels.service }} has failed"
          description: "'shoal svc logs {{ $labels.service }}' has its output, and 'shoal svc run {{ $labels.service }}' runs it again."
      - alert: ShoalJobOverdue
        expr: shoal_cluster_job_overrun_seconds > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "A run of job {{ $labels.service }} lasts beyond the next time of its schedule"
          description: "'shoal svc ps {{ $labels.service }}' says whether it runs or waits for a node."
      - alert: ShoalVIPWithoutBackend
        expr: >-
          shoal_vip_service_backends == 0 and on (service) shoal_cluster_service_replicas_running > 0
          unless on (service) shoal_cluster_service_expects_clients == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Clients on {{ $labels.instance }} can't reach service {{ $labels.service }}"
          description: "Replicas run, and none is behind the virtual IP of network {{ $labels.network }} there. See 'shoal doctor' on that node."
      - alert: ShoalReconcileFailing
        expr: shoal_reconcile_failed_objects > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} objects of the {{ $labels.reconciler }} can't be set up on {{ $labels.instance }}"
          description: "'shoal doctor' on that node names them."
      - alert: ShoalReconcileStuck
        expr: time() - shoal_reconcile_last_pass_timestamp_seconds > 300 and on (instance) shoal_node_in_cluster == 1
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.reconciler }} of {{ $labels.instance }} has not looked at its kernel for {{ $value | humanizeDuration }}"
          description: "Restart the agent, and report it with the output of 'shoal doctor' and the agent's log."
      - alert: ShoalPeerSuspect
        expr: shoal_gossip_suspect > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets no answer from {{ $value }} nodes that others hold for alive"
          description: "Its packets to or from them are lost: see the firewalls, ports 7946/tcp and /udp."
      - alert: ShoalCertificateEnds
        expr: shoal_certificate_not_after_timestamp_seconds - time() < 9 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: "Nodes renew theirs by themselves long before: 'shoal doctor' on that node says what keeps it from that."
      - alert: ShoalRouteCertificates
        expr: max by (state) (shoal_cluster_certificates{state!="valid"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificates of {{ $value }} hosts are {{ $labels.state }}"
          description: "'shoal route ls' names the hosts and the reasons."
      - alert: ShoalGossipRefused
        expr: sum by (instance, reason) (rate(shoal_gossip_refused_total[5m])) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} gossip packets a second ({{ $labels.reason }})"
          description: "Somebody who is no node of the cluster sends to its gossip port, or a node has keys of before."
      - alert: ShoalWrongTokens
        expr: increase(shoal_peer_wrong_tokens_total[10m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "Somebody tries join tokens at {{ $labels.instance }}"
          description: "Close port 2377/tcp to all but the nodes, and 'shoal token rotate'."
      - alert: ShoalResolversFailing
        expr: >-
          sum by (instance) (rate(shoal_dns_upstream_failures_total{reason!="local"}[5m]))
          > 0.5 * sum by (instance) (rate(shoal_dns_answer_seconds_count{source="upstream"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Resolvers of {{ $labels.instance }} don't answer"
          description: "Names of the cluster are not concerned; others may be slow or missing in tasks. See /etc/resolv.conf of the node."
      - alert: ShoalDiskFault
        expr: shoal_disk_faults > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} can't keep what it has to on its disk"
          description: "It works on from memory. 'shoal doctor' on that node says what and why."
      - alert: ShoalDiskFills
        expr: >-
          shoal_disk_free_bytes / shoal_disk_size_bytes <= 0.02
          or shoal_disk_free_bytes / shoal_disk_size_bytes <= 0.1 and shoal_disk_free_bytes < 5 * 2^30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.instance }} is nearly full: {{ $labels.disk }}"
          description: "'shoal doctor' on that node names the disk, and says how much its unused images take."
      - alert: ShoalVersionsDiffer
        expr: count(count by (version) (shoal_build_info)) > 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "Agents of {{ $value }} versions run"
          description: "An upgrade was not finished."
