# The microservice example as a stack, with the images of examples/images:
#
#   POSTGRES_PASSWORD=secret shoal stack deploy -c examples/microservice/stack.yml microservice
services:
  nginx:
    image: nginx:debian
    networks: [frontend, backend]
    ports: ["8080:80"]
    configs:
      - {source: site, target: /etc/nginx/conf.d/default.conf}
    depends_on: [api] # nginx looks the name up when it starts
    deploy:
      replicas: 2
      update_config: {failure_action: rollback}
  api:
    image: api:debian
    networks: [backend]
    environment: &login
      POSTGRES_USER: app
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?choose a password for the database}
    depends_on:
      db: {condition: service_healthy}
    deploy:
      replicas: 2
      update_config: {failure_action: rollback}
  db:
    image: postgres:debian
    networks: [backend]
    environment: *login
    volumes: ["data:/var/lib/postgresql/data"]
networks:
  frontend: {}
  backend: {internal: true}
volumes:
  data: {}
configs:
  site: {file: ./frontend.conf}
