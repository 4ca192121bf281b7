import { Effect, Layer, Schedule } from "effect"
import { ChildProcess } from "effect/process"
import { Dashboard } from "@effect-raft/dashboard"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { Inventory } from "./Inventory.ts"

const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }

const buyTea = (customer: string) =>
  Effect.gen(function* () {
    const shop = yield* Inventory
    yield* shop.Restock({ item: "tea", count: 1 })
    yield* shop.Buy({ customer, item: "tea" })
    yield* Effect.log(`${customer} has bought tea`)
  }).pipe(Effect.ignore({ log: "Warn" }))

const runNode = (nodeId: string) => {
  const nodeNumber = Number(nodeId.slice(1))
  const http = `127.0.0.1:${7100 + nodeNumber}`
  const node = NodeRaft.layer(Inventory, { nodeId, members, http, directory: `data/inventory/${nodeId}` })
  const keepBuying = Effect.repeat(buyTea(nodeId), Schedule.spaced("2 seconds"))
  const buyer = Layer.effectDiscard(Effect.forkScoped(keepBuying))
  const app = Layer.provideMerge(Layer.merge(buyer, Dashboard.layer), node)
  return NodeRaft.launch(app)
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
