version: "3.9"
services:
  api:
    image: example/api:2
    ports:
      - "8000-8002:9000-9002"
      - "5353:53/udp"
      - "7000"
    deploy:
      replicas: 4
      update_config:
        parallelism: 0
        delay: 5s
        failure_action: rollback
        monitor: 20s
        max_failure_ratio: 0.25
        order: start-first
      rollback_config:
        parallelism: 1
        delay: 1s
        failure_action: continue
        order: stop-first
      resources:
        limits: {cpus: '1.50', memory: 512M, pids: 100}
    healthcheck:
      test: curl -f http://localhost/ || exit 1
      interval: 1m30s
  quiet:
    image: example/quiet
    healthcheck: {disable: true}
    deploy: {restart_policy: {condition: none}}
