version: "3.7"
services:
  registry:
    image: registry:2
    ports: ["127.0.0.1:5000:5000", "443:443"]
    environment:
      - REGISTRY_HTTP_ADDR=0.0.0.0:443
      - REGISTRY_HTTP_TLS_CERTIFICATE=/run/secrets/domain.crt
    secrets: [domain.crt]
    volumes: [/mnt/registry:/var/lib/registry]
    deploy: {replicas: 1, placement: {constraints: ["node.labels.registry==true"]}}
secrets:
  domain.crt: {file: files/password.txt}
