/**
 * A process that sells seats on the node in the directory of its argument, and prints each order, until it is
 * killed.
 */
import { RaftTransport, StateMachine } from "@effect-raft/core"
import { FileStorage } from "@effect-raft/storage-file"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { app, machines, sell } from "../../packages/sqlite/test/support/Shop.ts"

const node = StateMachine.layer(machines, { nodeId: "n1", members: { n1: "n1" } }).pipe(
  Layer.provide([RaftTransport.layerMemory, FileStorage.layer({ directory: process.argv[2]! })])
)

await Effect.forEach(
  [1, 2, 3, 4],
  (seat) => Effect.forever(Effect.map(sell(seat), (order) => process.stdout.write(`order ${order}\n`))),
  { concurrency: "unbounded" }
).pipe(Effect.provide(Layer.provideMerge(app, node)), Effect.runPromise)
