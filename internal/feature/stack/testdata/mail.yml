version: "3.8"
services:
  mailserver:
    image: ghcr.io/docker-mailserver/docker-mailserver:13
    hostname: mail.example.com
    ports:
      - {target: 25, published: 25, mode: host}
      - {target: 993, published: 993, mode: host}
    volumes:
      - maildata:/var/mail
      - ./files:/tmp/docker-mailserver:ro
      - /etc/localtime:/etc/localtime:ro
    cap_add: [NET_ADMIN]
    stop_grace_period: 1m
    environment: {ENABLE_FAIL2BAN: 1, SPOOF_PROTECTION: "1", POSTMASTER_ADDRESS: }
volumes: {maildata: {driver_opts: {type: none, device: /srv/mail, o: bind}}}
