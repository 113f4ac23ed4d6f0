version: "3.7"
services:
  exporter:
    image: quay.io/prometheus/node-exporter
    networks: [hostnet]
    deploy: {mode: global}
networks:
  hostnet: {external: true, name: host}
