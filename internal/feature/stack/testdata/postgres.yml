version: "3.9"
services:
  db:
    image: "postgres:${PG:-16}@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/pw
      PGDATA: /var/lib/postgresql/data/pgdata
    shm_size: 256m
    healthcheck:
      test: ["CMD-SHELL", "pg_isready -U $${POSTGRES_USER:-postgres}"]
      start_period: 30s
    volumes:
      - type: volume
        source: pg
        target: /var/lib/postgresql/data
    secrets: [pw]
    deploy:
      replicas: 1
      update_config: {order: stop-first, failure_action: pause}
volumes: {pg: }
secrets: {pw: {file: ./files/password.txt}}
