version: "3.9"
services:
  elasticsearch:
    image: elasticsearch:8.14.1
    environment:
      node.name: "{{.Node.Hostname}}"
      discovery.seed_hosts: tasks.elasticsearch
      ES_JAVA_OPTS: -Xms512m -Xmx512m
      bootstrap.memory_lock: "true"
    ulimits:
      memlock: {soft: -1, hard: -1}
      nofile: 65536
    cap_add: [IPC_LOCK]
    cap_drop: [NET_RAW, sys_chroot]
    sysctls:
      - net.core.somaxconn=1024
    volumes:
      - type: volume
        source: data
        target: /usr/share/elasticsearch/data
        volume: {nocopy: true}
    deploy:
      endpoint_mode: dnsrr
      mode: global
  kibana:
    image: kibana:8.14.1
    init: true
    extra_hosts:
      - "zeta.example.com:192.0.2.9"
      - "alpha.example.com:192.0.2.1"
    dns: [192.0.2.53, 192.0.2.54]
    dns_search: example.com
    ports:
      - published: 5601
        target: 5601
    deploy:
      replicas: 2
      placement:
        max_replicas_per_node: 1
        preferences:
          - spread: node.labels.zone
volumes:
  data:
    driver: local
    driver_opts: {type: nfs, o: "addr=192.0.2.40,nolock,soft,rw", device: ":/export/es"}
