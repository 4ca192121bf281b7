# The example of docs/guides/machines/sharding.md: three nodes with three groups. It needs:
#
# - an image with the entry point `node`, whose working directory /app has the files of examples/groups and
#   their node_modules;
# - the secret votes-tls, made as in docs/guides/store/kubernetes.md, for the names
#   DNS:n1,DNS:n2,DNS:n3,DNS:*.votes.default.svc.cluster.local (replace `default` by your namespace).
resources: [nodes.yaml]
images:
  - { name: votes, newName: votes, newTag: 0.1.0 }
