# Three transactors and two peer servers on one host, each in its own container. Run once, in this directory:
#
#   docker compose build
#   docker compose run --rm cert ca --cluster annals --dir .
#   for n in 1 2 3; do docker compose run --rm cert node node-$n --host transactor-$n --days 365 --dir .; done
#   for n in 1 2; do docker compose run --rm cert node peer-$n --host peer-$n --days 365 --dir .; done
#   docker compose run --rm cert client admin --role admin --days 365 --dir .
#
# Then start the cluster:
#
#   docker compose up --detach --wait
#   docker compose exec peer-1 annals status
#
# The HTTP API is at http://127.0.0.1:7090 and 7091, in plain text and only for this host. It needs an access key, which
# `docker compose exec peer-1 annals access key create me --role admin` prints.
#
# All containers share one volume of keys, including the CA's key. They are configured through environment variables,
# because Compose cannot write files into a read-only container.
name: annals

x-service: &service
  image: annals
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]
  stop_grace_period: 30s

x-member: &member
  ANNALS_CLUSTER_ID: annals
  ANNALS_LISTEN: 0.0.0.0:7101
  ANNALS_DATA_DIR: /data
  ANNALS_BOOTSTRAP: "true"
  ANNALS_REJOIN: "true"
  ANNALS_MEMBERS: >-
    [{ id = 1, addr = "transactor-1:7101" },
    { id = 2, addr = "transactor-2:7101" },
    { id = 3, addr = "transactor-3:7101" }]
  ANNALS_TLS__CA: /pki/ca.pem

x-peer: &peer
  ANNALS_CLUSTER_ID: annals
  ANNALS_LISTEN: 0.0.0.0:7071
  ANNALS_ADVERTISE: "{host}:7071"
  ANNALS_TRANSACTORS: transactor-1:7101,transactor-2:7101,transactor-3:7101
  ANNALS_WEB__LISTEN: 0.0.0.0:7090
  ANNALS_WEB__ALLOW_PLAINTEXT: "true"
  ANNALS_QUERIES__SPILL_DIR: /data
  ANNALS_TLS__CA: /pki/ca.pem
  # The profile for `annals` commands run in this container.
  ANNALS_ENDPOINTS: localhost:7071
  ANNALS_CA: /pki/ca.pem
  ANNALS_CERT: /pki/client-admin.pem
  ANNALS_KEY: /pki/client-admin.key

x-healthcheck: &healthcheck
  test: [CMD, annals, db, list]
  interval: 5s
  start_period: 60s

services:
  # The volume is mounted on /data so that it inherits that directory's owner when it is created.
  cert:
    <<: *service
    profiles: [tools]
    restart: "no"
    entrypoint: [/usr/bin/annals, cert]
    volumes: ["pki:/data"]
  transactor-1:
    <<: *service
    build: {context: .., dockerfile: deploy/Containerfile}
    hostname: transactor-1
    command: [transactor]
    environment:
      <<: *member
      ANNALS_NODE_ID: "1"
      ANNALS_TLS__CERT: /pki/node-node-1.pem
      ANNALS_TLS__KEY: /pki/node-node-1.key
    volumes: ["pki:/pki:ro", "data-1:/data"]
  transactor-2:
    <<: *service
    hostname: transactor-2
    command: [transactor]
    environment:
      <<: *member
      ANNALS_NODE_ID: "2"
      ANNALS_TLS__CERT: /pki/node-node-2.pem
      ANNALS_TLS__KEY: /pki/node-node-2.key
    volumes: ["pki:/pki:ro", "data-2:/data"]
  transactor-3:
    <<: *service
    hostname: transactor-3
    command: [transactor]
    environment:
      <<: *member
      ANNALS_NODE_ID: "3"
      ANNALS_TLS__CERT: /pki/node-node-3.pem
      ANNALS_TLS__KEY: /pki/node-node-3.key
    volumes: ["pki:/pki:ro", "data-3:/data"]
  peer-1:
    <<: *service
    hostname: peer-1
    command: [peer-server]
    environment:
      <<: *peer
      ANNALS_TLS__CERT: /pki/node-peer-1.pem
      ANNALS_TLS__KEY: /pki/node-peer-1.key
    healthcheck: *healthcheck
    volumes: ["pki:/pki:ro", "spill-1:/data"]
    ports: ["127.0.0.1:7071:7071", "127.0.0.1:7090:7090"]
  peer-2:
    <<: *service
    hostname: peer-2
    command: [peer-server]
    environment:
      <<: *peer
      ANNALS_TLS__CERT: /pki/node-peer-2.pem
      ANNALS_TLS__KEY: /pki/node-peer-2.key
    healthcheck: *healthcheck
    volumes: ["pki:/pki:ro", "spill-2:/data"]
    ports: ["127.0.0.1:7072:7071", "127.0.0.1:7091:7090"]

volumes:
  pki:
  data-1:
  data-2:
  data-3:
  spill-1:
  spill-2:
