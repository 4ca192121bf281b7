import { Layer } from "effect"
import { EtcdServer } from "@effect-raft/etcd"
import { Kv, maxCommandBytes } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"

const node = NodeRaft.layer(KvMachine, {
  nodeId: "n1",
  members: { n1: "127.0.0.1:7001" },
  directory: "data/etcd",
  attributes: { etcd: "http://127.0.0.1:2379" }, // the URL that other nodes report for this member
  config: { maxCommandBytes }, // accept requests of 1.5 MiB, as etcd does
  exactlyOnce: false // etcd's clients have no sessions
})
const app = EtcdServer.layer({ listen: "127.0.0.1:2379" }).pipe(
  Layer.provide(Kv.layer),
  Layer.provideMerge(node)
)
NodeRuntime.runMain(NodeRaft.launch(app))
