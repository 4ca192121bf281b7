# The pods with their volumes, but without the nodes, to restore a backup or for `effect-raft recover`.
resources: [../cluster]
patches:
  - target: { kind: StatefulSet, name: effect-raft }
    patch: |
      - { op: remove, path: /spec/template/spec/containers/0/args }
      - { op: remove, path: /spec/template/spec/containers/0/livenessProbe }
      - { op: remove, path: /spec/template/spec/containers/0/startupProbe }
      - { op: remove, path: /spec/template/spec/containers/0/readinessProbe }
      - { op: add, path: /spec/template/spec/containers/0/command, value: [sleep, infinity] }
      - { op: replace, path: /spec/template/spec/terminationGracePeriodSeconds, value: 1 }
