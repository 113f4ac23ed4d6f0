version: "3.7"

x-logging: &logging
  driver: json-file
  options:
    max-size: "10m"
    max-file: "3"

x-defaults: &defaults
  logging: *logging
  networks: [net]

configs:
  prometheus:
    file: ./files/nginx.conf
    name: prometheus-${CONFIG_VERSION:-1}

services:
  prometheus:
    <<: *defaults
    image: prom/prometheus:v2.53.0
    command: ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.retention.time=${RETENTION:-24h}"]
    configs:
      - source: prometheus
        target: /etc/prometheus/prometheus.yml
    volumes: [prometheus:/prometheus]
    deploy:
      replicas: 1
      resources:
        limits: {memory: 2048M}
        reservations: {memory: 128M}
  node-exporter:
    <<: *defaults
    image: prom/node-exporter:v1.8.1
    environment:
      - NODE_ID={{.Node.ID}}
    hostname: "{{.Node.Hostname}}"
    volumes:
      - /proc:/host/proc:ro
      - /sys:/host/sys:ro
      - type: bind
        source: /
        target: /rootfs
        read_only: true
        bind: {propagation: rslave}
    command:
      - '--path.procfs=/host/proc'
      - '--collector.filesystem.mount-points-exclude=^/(sys|proc|dev)($$|/)'
    deploy:
      mode: global
      resources:
        limits: {cpus: '0.1', memory: 128M}
        reservations: {cpus: '0.05', memory: 64M}
  grafana:
    <<: *defaults
    image: grafana/grafana:11.1.0
    environment:
      - GF_SECURITY_ADMIN_USER=${ADMIN_USER:-admin}
      - GF_USERS_ALLOW_SIGN_UP=false
    healthcheck:
      test: ["CMD", "curl", "-f", "http://localhost:3000/api/health"]
      interval: 30s
      timeout: 5s
      retries: 3
      start_period: 1m
    ports: ["3000:3000"]

networks:
  net:
    driver: overlay
    ipam:
      config:
        - subnet: 10.77.0.0/24

volumes:
  prometheus: {}
