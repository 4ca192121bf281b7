import { Effect, Layer, Schedule } from "effect"
import { ChildProcess } from "effect/process"
import { Dashboard } from "@effect-raft/dashboard"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { Inventory } from "./Inventory.ts"

const nodeId = process.argv[2]
if (nodeId === undefined) {
  const start = (id: string) =>
    ChildProcess.make(process.execPath, [import.meta.filename, id], { stdout: "inherit", stderr: "inherit" })
  const all = Effect.forEach(["n1", "n2", "n3"], start).pipe(Effect.andThen(Effect.never), Effect.scoped)
  NodeRuntime.runMain(Effect.provide(all, NodeServices.layer))
} else {
  const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }
  const http = `127.0.0.1:${7100 + Number(nodeId.slice(1))}`
  const node = NodeRaft.layer(Inventory, { nodeId, members, http, directory: `data/inventory/${nodeId}` })
  const trade = Inventory.use((shop) =>
    Effect.andThen(shop.Restock({ item: "tea", count: 1 }), shop.Buy({ customer: nodeId, item: "tea" }))
  ).pipe(Effect.andThen(Effect.log(`${nodeId} has bought tea`)), Effect.ignore({ log: "Warn" }))
  const trading = Layer.effectDiscard(Effect.forkScoped(Effect.repeat(trade, Schedule.spaced("2 seconds"))))
  const app = Layer.provideMerge(Layer.merge(trading, Dashboard.layer), node)
  NodeRuntime.runMain(NodeRaft.launch(app))
}
