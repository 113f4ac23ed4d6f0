version: "3.3"
services:
  rs1: &rs
    image: mongo:6
    command: mongod --replSet "rs0" --bind_ip_all
    networks: [mongo]
    volumes: [rs1:/data/db]
    deploy: {placement: {constraints: [node.labels.mongo.replica == 1]}}
  rs2:
    <<: *rs
    volumes: [rs2:/data/db]
    deploy: {placement: {constraints: [node.labels.mongo.replica == 2]}}
networks: {mongo: {driver: overlay, driver_opts: {com.docker.network.driver.mtu: "1400"}}}
volumes: {rs1: {labels: {keep: "true"}}, rs2: {}}
