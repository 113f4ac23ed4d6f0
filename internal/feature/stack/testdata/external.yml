version: "3.5"
services:
  web:
    image: registry.example.com:5000/web:1.2.3
    networks:
      front: {aliases: [www, static]}
      back:
    secrets:
      - tls
      - source: key
        target: server.key
        mode: 0440
    configs: [site, {source: shared, target: /etc/shared.conf}]
    volumes: ["uploads:/uploads", "/anonymous"]
networks:
  front: {external: {name: public}}
  back: {name: backend-of-all, internal: true, labels: {a: b}}
volumes:
  uploads: {external: true, name: shared-uploads}
secrets:
  tls: {external: true}
  key: {external: true, name: key_v2}
configs:
  site: {file: files/nginx.conf, name: site_1a2b}
  shared: {external: true}
