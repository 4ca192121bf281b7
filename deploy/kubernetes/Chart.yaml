apiVersion: v2
name: effect-raft
description: A cluster of effect-raft nodes, with your application or the key-value store
type: application
version: 0.1.0
# For the `sleep` before a stop.
kubeVersion: ">= 1.30.0-0"
