version: '3.9'
x-zookeeper: &zookeeper
  image: zookeeper:3.8
  deploy: &one
    restart_policy: {condition: any, delay: 5s}
  volumes: [{type: tmpfs, target: /tmp, tmpfs: {size: 1048576}}]
services:
  zoo1:
    <<: *zookeeper
    hostname: zoo1
    environment: {ZOO_MY_ID: 1, ZOO_SERVERS: "server.1=0.0.0.0:2888:3888;2181 server.2=zoo2:2888:3888;2181"}
  zoo2:
    <<: *zookeeper
    hostname: zoo2
    environment: {ZOO_MY_ID: 2, ZOO_SERVERS: "server.1=zoo1:2888:3888;2181 server.2=0.0.0.0:2888:3888;2181"}
  kafka:
    image: bitnami/kafka:3.6
    ports: [{target: 9094, published: 9094, protocol: tcp, mode: host}]
    environment:
      KAFKA_CFG_ADVERTISED_LISTENERS: "INTERNAL://:9092,OUTSIDE://{{.Node.Hostname}}:9094"
    deploy: *one
