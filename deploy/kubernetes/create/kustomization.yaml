# Creates the cluster: its three nodes start as bootstrap members. Apply the folder `cluster` when `effect-raft status` shows a leader.
resources: [../cluster]
patches:
  - target: { kind: StatefulSet, name: effect-raft }
    patch: |
      - { op: test, path: /spec/template/spec/containers/0/args/1, value: --join }
      - { op: replace, path: /spec/template/spec/containers/0/args/1, value: "--member=effect-raft-0=effect-raft-0.effect-raft:7001" }
      - { op: add, path: /spec/template/spec/containers/0/args/2, value: "--member=effect-raft-1=effect-raft-1.effect-raft:7001" }
      - { op: add, path: /spec/template/spec/containers/0/args/3, value: "--member=effect-raft-2=effect-raft-2.effect-raft:7001" }
