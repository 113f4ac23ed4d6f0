version: '3.8'
services:
  minio1:
    image: minio/minio:RELEASE.2021-03-17T02-33-02Z
    hostname: minio1
    volumes:
      - minio1-data:/export
    ports:
      - "9001:9000"
    networks:
      minio_distributed:
        aliases: [store, s3]
    deploy:
      restart_policy:
        delay: 10s
        max_attempts: 10
        window: 60s
      placement:
        constraints:
          - node.labels.minio1==true
        preferences:
          - spread: node.labels.rack
        max_replicas_per_node: 1
      update_config: {parallelism: 2, delay: 10s, order: start-first}
    command: server http://minio{1...4}/export
    secrets:
      - secret_key
      - source: access_key
        target: /etc/access
        mode: 0400
    healthcheck:
      test: ["CMD", "curl", "-f", "http://localhost:9000/minio/health/live"]
      interval: 30s
      timeout: 20s
      retries: 3
  off:
    image: busybox
    healthcheck: {disable: true}
    command: ["sh", "-c", "sleep $${SECONDS_TO_SLEEP}"]
    tty: true
volumes:
  minio1-data:
    name: minio-{{.Task.Slot}}
    labels: [com.example=x]
networks:
  minio_distributed:
    driver: overlay
    driver_opts: {com.docker.network.driver.mtu: "1400"}
    ipam: {driver: default, config: [{subnet: 172.28.0.0/16}]}
    internal: true
    labels: {a: b}
secrets:
  secret_key:
    file: ./files/password.txt
    labels: {x: y}
  access_key:
    external: true
    name: access_key_v2
