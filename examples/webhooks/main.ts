/**
 * Starts three nodes, each in a process of its own, until Ctrl-C. `node main.ts n1` starts only that node.
 */
import { Effect, Layer } from "effect"
import { ChildProcess } from "effect/process"
import { Dashboard } from "@effect-raft/dashboard"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { PublicInternet } from "./Internet.ts"
import { Sender } from "./Sender.ts"
import { Webhooks } from "./Webhooks.ts"

const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }

const runNode = (nodeId: string) => {
  const nodeNumber = Number(nodeId.slice(1))
  const http = `127.0.0.1:${7100 + nodeNumber}`
  const node = NodeRaft.layer(Webhooks, { nodeId, members, http, directory: `data/webhooks/${nodeId}` })
  // Every node has the sender, but only the leader runs its jobs.
  const sender = Layer.provide(Sender, PublicInternet)
  return NodeRaft.launch(Layer.provideMerge(Layer.merge(sender, Dashboard.layer), node))
}

const runAllNodes = Effect.gen(function* () {
  for (const nodeId of Object.keys(members)) {
    const args = [import.meta.filename, nodeId]
    yield* ChildProcess.make(process.execPath, args, { stdout: "inherit", stderr: "inherit" })
  }
  return yield* Effect.never
}).pipe(Effect.scoped, Effect.provide(NodeServices.layer))

const nodeId = process.argv[2]
if (nodeId === undefined) NodeRuntime.runMain(runAllNodes)
else NodeRuntime.runMain(runNode(nodeId))
