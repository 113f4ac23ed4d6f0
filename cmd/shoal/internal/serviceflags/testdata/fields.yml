# Services with the keys that TestEveryField can't guess a value for. The last one has every kind of list.
services:
  job:
    image: job
    pid: host
    healthcheck: {disable: true}
    logging: {driver: journald, options: {tag: x, labels: a, env: A}}
    deploy: {mode: replicated-job, replicas: 3, endpoint_mode: dnsrr}
  nightly:
    image: nightly
    deploy: {x-shoal: {schedule: "0 3 * * *", schedule-timezone: Europe/Berlin, schedule-overlap: skip, schedule-missed: skip,
      schedule-paused: true}}
  shell:
    image: shell
    healthcheck: {test: "true"}
    logging: {driver: syslog, options: {syslog-address: "udp://h", syslog-facility: mail, syslog-format: rfc5424}}
  web:
    image: web
    command: [serve]
    entrypoint: [/init]
    environment: [A=1]
    working_dir: /srv
    user: www
    hostname: www
    labels: [a=b]
    stop_signal: SIGINT
    stop_grace_period: 7s
    dns: [192.0.2.7]
    dns_search: [example.com]
    dns_opt: ["ndots:2"]
    extra_hosts: ["db:192.0.2.8"]
    pull_policy: never
    read_only: true
    privileged: true
    init: true
    tty: true
    stdin_open: true
    cap_add: [NET_ADMIN]
    cap_drop: [MKNOD]
    group_add: [staff]
    devices: [/dev/fuse]
    shm_size: 7m
    oom_score_adj: 7
    ulimits: {nofile: 7}
    sysctls: {net.core.somaxconn: 7}
    logging: {driver: local, options: {max-size: 7m, max-file: "7"}}
    healthcheck: {test: [CMD, check], interval: 7s, timeout: 8s, start_period: 9s, start_interval: 6s, retries: 7}
    networks: {app: {aliases: [www]}}
    ports: [{published: 53, target: 54, protocol: udp, mode: host, host_ip: 192.0.2.9}]
    secrets: [{source: pw, target: file, uid: "7", gid: "8", mode: 0400}]
    configs: [{source: site, target: /file, uid: "7", gid: "8", mode: 0400}]
    tmpfs: ["/run:noexec"]
    volumes:
      - {type: bind, source: /from, target: /to, read_only: true, bind: {propagation: rslave, create_host_path: true, recursive: disabled}}
      - {type: volume, source: data, target: /data, volume: {nocopy: true, subpath: sub}}
      - {type: tmpfs, target: /t, tmpfs: {size: 1000000, mode: 0700}}
    x-allow-from: [job]
    x-allow-to: [shell]
    x-routes: ["http://a.test/path:7,without=allow", "b.test:7,secret=pw", "c.test:7,issuer=cluster", "d.test:7,challenge=dns,compress"]
    deploy:
      labels: [c=d]
      placement:
        constraints: [node.role==worker]
        preferences: [{spread: node.labels.zone}]
        max_replicas_per_node: 7
      resources:
        limits: {cpus: "0.7", memory: 70m, pids: 70}
        reservations: {cpus: "0.1", memory: 10m}
      restart_policy: {condition: on-failure, delay: 7s, max_attempts: 7, window: 8s}
      update_config: &policy
        {parallelism: 7, delay: 7s, monitor: 8s, max_failure_ratio: 0.5, failure_action: continue, order: start-first}
      rollback_config: *policy
      x-shoal: {lb: hash, affinity: client-ip, weight-label: node.labels.w, prefer: node, on-missing-volume: empty,
        auto-rebalance: true, egress: public, publish: ["public:8443:8443"]}
  alone:
    image: plain
    cpuset: "0"
    mem_limit: 7m
    memswap_limit: 9m
    external_links: ["db:old"]
    deploy: {x-shoal: {single-writer: true, writer-lease: 7s, stable-addresses: true}}
  outside:
    deploy: {x-shoal: {backends: ["192.0.2.7:5432"], backend-check: none, backend-constraints: [node.role==worker]}}
networks: {app: {}}
volumes: {data: {driver: local, driver_opts: {type: tmpfs, device: tmpfs}}}
secrets: {pw: {external: true}}
configs: {site: {external: true}}
