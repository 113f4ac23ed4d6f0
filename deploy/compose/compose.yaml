# Three Shoal nodes in containers, which find and join each other: docs/guides/lab.md.
#
#   make deb && cd deploy/compose && docker compose up -d --build
#   docker compose exec node1 shoal node ls
#   docker compose down -v
#
# Port 8080 that a service publishes in the cluster is 8081, 8082 and 8083 of 127.0.0.1: one of each node.
version: "3.8"

x-node: &node
  image: shoal-node
  init: true
  # Namespaces, mounts and devices of the network are made in the container; its only device of the machine is for
  # encryption, where the kernel has no WireGuard.
  devices: ["/dev/net/tun"]
  cap_add: [ALL]
  cap_drop: [SYS_RESOURCE]
  security_opt: ["seccomp=unconfined", "apparmor=unconfined"]
  tmpfs: ["/run:exec", "/tmp:exec"]
  stop_grace_period: 30s
  restart: unless-stopped
  healthcheck:
    test: ["CMD", "shoal", "net", "ls"]
    interval: 5s
    timeout: 5s
    retries: 24

services:
  node1:
    <<: *node
    build:
      context: ../..
      dockerfile: deploy/compose/Dockerfile
    hostname: node1
    environment: {SHOAL_INIT: "1"}
    networks: {nodes: {ipv4_address: 172.29.83.11}}
    ports: ["127.0.0.1:8081:8080"]
    volumes: ["token:/token", "node1:/var/lib/shoal"]
  node2:
    <<: *node
    hostname: node2
    environment: {SHOAL_JOIN: node1}
    networks: {nodes: {ipv4_address: 172.29.83.12}}
    ports: ["127.0.0.1:8082:8080"]
    volumes: ["token:/token", "node2:/var/lib/shoal"]
    depends_on: [node1]
  node3:
    <<: *node
    hostname: node3
    environment: {SHOAL_JOIN: node1}
    networks: {nodes: {ipv4_address: 172.29.83.13}}
    ports: ["127.0.0.1:8083:8080"]
    volumes: ["token:/token", "node3:/var/lib/shoal"]
    depends_on: [node1]

networks:
  nodes:
    # Fixed, as a node keeps its address for as long as it is in the cluster.
    ipam: {config: [{subnet: 172.29.83.0/24}]}

volumes: {token: , node1: , node2: , node3: }
