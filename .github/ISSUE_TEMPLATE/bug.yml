name: Bug
description: Something does not work as documented.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Report a vulnerability privately, in the Security tab. Do not attach data directories, backups or keys: they
        contain your data and password hashes. If you suspect data loss, copy the data directories before you restart a node.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we reproduce it?
      description: Commands, a test with `RaftTest`, or the seed and options of a simulation.
    validations:
      required: true
  - type: input
    id: versions
    attributes:
      label: Versions
      description: effect-raft, Effect, Node and the operating system. For a storage problem, also the file system.
    validations:
      required: true
  - type: textarea
    id: logs
    attributes:
      label: Status and logs
      description: The output of `effect-raft status`, and each node's log from the time of the problem.
      render: text
