# A cluster of three nodes: docs/guides/store/kubernetes.md.
resources: [nodes.yaml, services.yaml]
images:
  - { name: effect-raft, newName: effect-raft, newTag: 0.1.0 }
