version: '3.3'
services:
  app:
    image: swarmpit/swarmpit:latest
    environment: [SWARMPIT_DB=http://db:5984]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    ports: [888:8080]
    networks: [net]
    healthcheck: {test: ["CMD", "curl", "-f", "http://localhost:8080"], interval: 60s, timeout: 10s, retries: 3}
    deploy: {resources: {limits: {cpus: '0.50', memory: 1024M}, reservations: {cpus: '0.25', memory: 512M}}, placement: {constraints: [node.role == manager]}}
  db:
    image: couchdb:2.3.0
    volumes: [db-data:/opt/couchdb/data]
    networks: [net]
  agent:
    image: swarmpit/agent:latest
    environment: [DOCKER_API_VERSION=1.35]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    networks: [net]
    deploy: {mode: global, labels: {swarmpit.agent: 'true'}}
networks: {net: {driver: overlay}}
volumes: {db-data: {driver: local}}
