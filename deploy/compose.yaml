# Three transactors and two peer servers on one machine, each a container. Once, in this folder:
#
#   docker compose run --rm cert ca --dir /pki
#   for n in 1 2 3; do docker compose run --rm cert node node-$n --host transactor-$n --dir /pki; done
#   for n in 1 2; do docker compose run --rm cert node peer-$n --host peer-$n --dir /pki; done
#   docker compose run --rm cert client admin --dir /pki
#
# and then
#
#   docker compose up --detach
#   docker compose exec peer-1 annals status
name: annals

x-service: &service
  image: annals
  build: {context: .., dockerfile: deploy/Containerfile}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]

x-transactor: &transactor
  <<: *service
  command: [transactor, --config, /etc/annals/transactor.toml]
  stop_grace_period: 30s

x-peer: &peer
  <<: *service
  command: [peer-server, --config, /etc/annals/peer.toml]
  environment: {ANNALS_PROFILE: /etc/annals/profile.toml}
  stop_grace_period: 30s

services:
  cert:
    <<: *service
    profiles: [tools]
    restart: "no"
    entrypoint: [/usr/bin/annals, cert]
    volumes: ["pki:/pki"]
  transactor-1:
    <<: *transactor
    hostname: transactor-1
    configs: [{source: transactor-1, target: /etc/annals/transactor.toml}]
    volumes: ["pki:/pki:ro", "data-1:/data"]
  transactor-2:
    <<: *transactor
    hostname: transactor-2
    configs: [{source: transactor-2, target: /etc/annals/transactor.toml}]
    volumes: ["pki:/pki:ro", "data-2:/data"]
  transactor-3:
    <<: *transactor
    hostname: transactor-3
    configs: [{source: transactor-3, target: /etc/annals/transactor.toml}]
    volumes: ["pki:/pki:ro", "data-3:/data"]
  peer-1:
    <<: *peer
    hostname: peer-1
    configs:
      - {source: peer-1, target: /etc/annals/peer.toml}
      - {source: profile, target: /etc/annals/profile.toml}
    volumes: ["pki:/pki:ro", "spill-1:/data"]
    ports: ["7071:7071"]
  peer-2:
    <<: *peer
    hostname: peer-2
    configs:
      - {source: peer-2, target: /etc/annals/peer.toml}
      - {source: profile, target: /etc/annals/profile.toml}
    volumes: ["pki:/pki:ro", "spill-2:/data"]
    ports: ["7072:7071"]

configs:
  transactor-1:
    content: |
      cluster_id = "annals"
      node_id = 1
      listen = "0.0.0.0:7101"
      data_dir = "/data"
      bootstrap = true
      rejoin = true
      members = [
          { id = 1, addr = "transactor-1:7101" },
          { id = 2, addr = "transactor-2:7101" },
          { id = 3, addr = "transactor-3:7101" },
      ]
      tls = { ca = "/pki/ca.pem", cert = "/pki/node-node-1.pem", key = "/pki/node-node-1.key" }
  transactor-2:
    content: |
      cluster_id = "annals"
      node_id = 2
      listen = "0.0.0.0:7101"
      data_dir = "/data"
      bootstrap = true
      rejoin = true
      members = [
          { id = 1, addr = "transactor-1:7101" },
          { id = 2, addr = "transactor-2:7101" },
          { id = 3, addr = "transactor-3:7101" },
      ]
      tls = { ca = "/pki/ca.pem", cert = "/pki/node-node-2.pem", key = "/pki/node-node-2.key" }
  transactor-3:
    content: |
      cluster_id = "annals"
      node_id = 3
      listen = "0.0.0.0:7101"
      data_dir = "/data"
      bootstrap = true
      rejoin = true
      members = [
          { id = 1, addr = "transactor-1:7101" },
          { id = 2, addr = "transactor-2:7101" },
          { id = 3, addr = "transactor-3:7101" },
      ]
      tls = { ca = "/pki/ca.pem", cert = "/pki/node-node-3.pem", key = "/pki/node-node-3.key" }
  peer-1:
    content: |
      cluster_id = "annals"
      listen = "0.0.0.0:7071"
      advertise = "{host}:7071"
      transactors = ["transactor-1:7101", "transactor-2:7101", "transactor-3:7101"]
      queries = { spill_dir = "/data" }
      tls = { ca = "/pki/ca.pem", cert = "/pki/node-peer-1.pem", key = "/pki/node-peer-1.key" }
  peer-2:
    content: |
      cluster_id = "annals"
      listen = "0.0.0.0:7071"
      advertise = "{host}:7071"
      transactors = ["transactor-1:7101", "transactor-2:7101", "transactor-3:7101"]
      queries = { spill_dir = "/data" }
      tls = { ca = "/pki/ca.pem", cert = "/pki/node-peer-2.pem", key = "/pki/node-peer-2.key" }
  profile:
    content: |
      endpoints = ["peer-1:7071", "peer-2:7071"]
      transactors = ["transactor-1:7101", "transactor-2:7101", "transactor-3:7101"]
      ca = "/pki/ca.pem"
      cert = "/pki/client-admin.pem"
      key = "/pki/client-admin.key"

volumes:
  pki:
  data-1:
  data-2:
  data-3:
  spill-1:
  spill-2:
