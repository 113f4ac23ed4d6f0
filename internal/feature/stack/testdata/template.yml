version: "3.13"
services:
  app:
    image: localhost:5000/team/app
    entrypoint: ["/bin/sh", "-c"]
    command:
      - |
        echo "a b"
        exec /app --name='x y'
    environment:
      - EMPTY=
      - QUOTED="a b"
      - JAVA_OPTS=-Xmx512m -Dx=y=z
      - FROM_SHELL
      - NOT_SET
    configs: [{source: conf, target: /etc/app.conf}]
    secrets: [key]
    stop_signal: SIGINT
    labels: {com.example.number: 1, com.example.null: }
    deploy: {replicas: 0, resources: {limits: {cpus: "0.50", memory: 50M, pids: 10}, reservations: {cpus: "0.25", memory: 20M}}}
configs:
  conf: {file: ./files/nginx.conf, template_driver: golang}
secrets:
  key: {file: ./files/password.txt, template_driver: golang}
