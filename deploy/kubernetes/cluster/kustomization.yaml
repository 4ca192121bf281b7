# Three nodes of an existing cluster. To create the cluster, apply the folder `create` first: docs/guides/store/kubernetes.md.
resources: [nodes.yaml, services.yaml]
images:
  - { name: effect-raft, newName: effect-raft, newTag: 0.1.0 }
