# The three-tier example as a stack, with the images of examples/images:
#
#   POSTGRES_PASSWORD=secret shoal stack deploy -c examples/three-tier/stack.yml tiers
x-login: &login
  POSTGRES_USER: app
  POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?choose a password for the database}

services:
  lb:
    image: nginx:debian
    networks: [front, middle]
    ports: ["8081:80"]
    configs:
      - {source: site, target: /etc/nginx/conf.d/default.conf}
    depends_on: [app1, app2] # nginx looks the names up when it starts
  app1: &app
    image: api:debian
    networks:
      middle: {aliases: [app]}
      data: {}
    environment:
      <<: *login
      DB_HOST: database
    depends_on:
      db: {condition: service_healthy}
    deploy:
      replicas: 2
  app2: *app
  db:
    image: postgres:debian
    networks:
      data: {aliases: [database]}
    environment: *login
    volumes: ["data:/var/lib/postgresql/data"]
networks:
  front: {}
  middle: {internal: true}
  data: {internal: true}
volumes:
  data: {}
configs:
  site: {file: ./lb.conf}
