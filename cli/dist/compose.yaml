# Three nodes. Clients connect to localhost:29092,localhost:39092,localhost:49092 from this machine,
# and to odradek-1:19092 from other containers. See cli/manual/containers.md.
name: odradek

x-node: &node
  image: ${ODRADEK_IMAGE:-odradek:0.3.0}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  stop_grace_period: 1m
  healthcheck:
    test: [CMD, wget, -q, -Y, "off", -O, "-", "http://127.0.0.1:9644/caughtupz"]
    interval: 2s
    start_period: 1m

x-settings: &settings
  # The nodes begin a cluster only if all three are empty, so a lost volume begins no second one.
  KAFKA_ODRADEK_CLUSTER: "true"
  KAFKA_ODRADEK_JOIN: odradek-1:19092,odradek-2:19092,odradek-3:19092
  KAFKA_LISTENERS: INTERNAL://:19092,HOST://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  # The nodes share one machine.
  KAFKA_CORES_COUNT: "1"
  # With true, the schema registry is on localhost:28081, 38081 and 48081, and on odradek-1:8081.
  ODRADEK_REGISTRY_ENABLED: ${ODRADEK_REGISTRY_ENABLED:-false}

services:
  odradek-1:
    <<: *node
    hostname: odradek-1
    ports: ["127.0.0.1:29092:9092", "127.0.0.1:28081:8081"]
    volumes: ["data-1:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://odradek-1:19092,HOST://localhost:29092

  odradek-2:
    <<: *node
    hostname: odradek-2
    ports: ["127.0.0.1:39092:9092", "127.0.0.1:38081:8081"]
    volumes: ["data-2:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://odradek-2:19092,HOST://localhost:39092

  odradek-3:
    <<: *node
    hostname: odradek-3
    ports: ["127.0.0.1:49092:9092", "127.0.0.1:48081:8081"]
    volumes: ["data-3:/var/lib/kafka/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://odradek-3:19092,HOST://localhost:49092

volumes:
  data-1:
  data-2:
  data-3:
