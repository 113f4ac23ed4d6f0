version: "3.2"
services:
  gelf:
    image: nginx
    logging:
      driver: gelf
      options: {gelf-address: "udp://192.0.2.7:12201", tag: "{{.Name}}"}
  syslog:
    image: nginx
    logging: {driver: syslog}
    # Fields that 'docker stack' warns of.
    build: .
    expose: ["80"]
    privileged: true
    security_opt: ["no-new-privileges:true"]
