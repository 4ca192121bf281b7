/**
 * A program that `sql-shop.e2e.test.ts` starts and kills: `node sql-shop-node.ts DIRECTORY`.
 *
 * It runs the test shop as a cluster of one node, which keeps its data in that directory. Four customers buy
 * seats until the process is killed. Each acknowledged order is printed as `order <id>`.
 */
import { RaftTransport, StateMachine } from "@effect-raft/core"
import { FileStorage } from "@effect-raft/storage-file"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { app, machines, sell } from "../../packages/sqlite/test/support/Shop.ts"

const node = StateMachine.layer(machines, { nodeId: "n1", members: { n1: "n1" } }).pipe(
  Layer.provide([RaftTransport.layerMemory, FileStorage.layer({ directory: process.argv[2]! })])
)

/** A checkout ends the hold, so the same seat can be sold again and again. */
const sellForever = (seat: number) =>
  Effect.forever(Effect.map(sell(seat), (order) => process.stdout.write(`order ${order}\n`)))

await Effect.forEach([1, 2, 3, 4], sellForever, { concurrency: "unbounded" }).pipe(
  Effect.provide(Layer.provideMerge(app, node)),
  Effect.runPromise
)
