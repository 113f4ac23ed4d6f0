version: "3.3"
services:
  app:
    image: example/app:${TAG:-latest}
    env_file:
      - ./files/app.env
    environment:
      LOG_LEVEL: debug
      EMPTY_IN_FILE: ""
      FROM_SHELL:
      PORT: 8080
      RATIO: 0.5
      FLAG: "yes"
    working_dir: /srv
    user: "1000:1000"
    entrypoint: /entry.sh --quiet "two words"
    command: ["serve", "--port", "8080"]
    stdin_open: true
    tty: true
    read_only: true
    stop_signal: SIGQUIT
    labels:
      com.example.team: web
