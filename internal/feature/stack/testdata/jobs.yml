version: "3.9"
services:
  migrate:
    image: example/api:2
    command: migrate up
    deploy:
      mode: replicated-job
      replicas: 2
      restart_policy: {condition: on-failure, max_attempts: 3}
  warm:
    image: example/cache
    deploy: {mode: global-job}
