version: "3.9"
services:
  web:
    image: "nginx@sha256:0d17b565c37bcbd895e9d92315a05c1c3c9a29f762b011a10c54a66cd53c9b31"
    volumes:
      - type: volume
        source: site
        target: /usr/share/nginx/html
        read_only: true
        volume:
          nocopy: true
      - type: tmpfs
        target: /cache
        tmpfs:
          size: 10485760
      - type: bind
        source: ./files
        target: /conf
      - cache:/var/cache/nginx:ro
      - /anonymous
    dns: 1.1.1.1
    dns_search: [a.example.com, b.example.com]
    extra_hosts:
      - "somehost:162.242.195.82"
      - "v6:::1"
    cap_add: [NET_ADMIN, SYS_TIME]
    cap_drop: [ALL]
    init: true
    stop_grace_period: 1m30s
volumes:
  site:
    driver: local
    driver_opts: {type: nfs, o: "addr=10.40.0.199,nolock,soft,rw", device: ":/docker/example"}
  cache:
    external: true
