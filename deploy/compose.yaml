# Three nodes on this host, to try the image out. They talk in plain text, in a network of their own.
# For nodes on several machines, see docs/guides/store/docker.md.
name: effect-raft

x-node: &node
  image: effect-raft
  # Any user and a read-only root: a node writes only to its volumes.
  user: "12345"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: on-failure
  # Longer than --max-stop-delay, for which a node that the majority needs goes on.
  stop_grace_period: 60s
  # Commands in the containers use these: docker compose exec n1 effect-raft status
  environment:
    EFFECT_RAFT_ENDPOINT: http://n1:7101,http://n2:7101,http://n3:7101
  entrypoint:
    - effect-raft
    - serve
    - --directory=/var/lib/effect-raft/node
    - --listen=0.0.0.0:7001
    - --http=0.0.0.0:7101
    - --clients=0.0.0.0:7201
    - --archive=file:/var/lib/effect-raft-archive
    - --insecure
    - --autopilot
    - --max-stop-delay=30000
    - --member=n1=n1:7001
    - --member=n2=n2:7001
    - --member=n3=n3:7001

services:
  n1:
    <<: *node
    command: [--node-id=n1, "--http-url=http://n1:7101", "--clients-at=n1:7201"]
    ports: ["127.0.0.1:7101:7101"]
    volumes: ["n1:/var/lib/effect-raft", "archive:/var/lib/effect-raft-archive"]
  n2:
    <<: *node
    command: [--node-id=n2, "--http-url=http://n2:7101", "--clients-at=n2:7201"]
    ports: ["127.0.0.1:7102:7101"]
    volumes: ["n2:/var/lib/effect-raft", "archive:/var/lib/effect-raft-archive"]
  n3:
    <<: *node
    command: [--node-id=n3, "--http-url=http://n3:7101", "--clients-at=n3:7201"]
    ports: ["127.0.0.1:7103:7101"]
    volumes: ["n3:/var/lib/effect-raft", "archive:/var/lib/effect-raft-archive"]

volumes:
  n1:
  n2:
  n3:
  archive:
