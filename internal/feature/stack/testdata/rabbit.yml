version: "3.7"
x-rabbit: &rabbit
  image: rabbitmq:3.8-management
  environment: &env
    RABBITMQ_ERLANG_COOKIE: ${COOKIE-secret}
    RABBITMQ_NODENAME: "rabbit@{{.Service.Name}}-{{.Task.Slot}}"
  healthcheck:
    test: rabbitmq-diagnostics -q ping
    interval: 1m30s
    timeout: 30s
    retries: 3
    start_period: 40s
  ulimits:
    nofile: {soft: 64000, hard: 64000}
    nproc: 65535
  sysctls:
    - net.core.somaxconn=1024
    - net.ipv4.tcp_syncookies=0
services:
  rabbit1:
    <<: *rabbit
    hostname: "{{.Service.Name}}-{{.Task.Slot}}"
    ports:
      - "15672:15672"
      - "5672-5673:5672-5673"
    configs:
      - {source: conf, target: /etc/rabbitmq/rabbitmq.conf, uid: "999", gid: "999", mode: 0440}
    deploy: {restart_policy: {condition: any, delay: 10s, max_attempts: 20, window: 60s}}
  rabbit2:
    <<: *rabbit
    environment:
      <<: *env
      RABBITMQ_DEFAULT_VHOST: "/"
    logging: {driver: json-file, options: {max-size: "10m", max-file: "3"}}
configs:
  conf:
    file: ./files/nginx.conf
    name: conf-${VERSION:-1}
