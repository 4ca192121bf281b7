/**
 * The program that `bun-and-deno.runtimes.test.ts` runs on Bun and on Deno. Its arguments are a role, and the
 * options of the node or client as JSON. The roles are:
 *
 * - `node`: runs a node of `Counter` until it is stopped, and prints the total once it has started.
 * - `client`: connects to the nodes, prints the total, and exits.
 * - `sql`: starts a node with a SQL machine, which must fail, because that needs Node.js.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Counter } from "./Counter.ts"

class Table extends SqlMachine.Service<Table>()("test/Table", { migrations: ["CREATE TABLE t (n INT)"] }) {}

const role = process.argv[2]
// The type depends on the role, and `never` fits each of them.
const options = JSON.parse(process.argv[3]!) as never

const printTotal = Counter.use((counter) =>
  Effect.flatMap(counter.state(), (total) => Console.log(`total ${total}`))
)

if (role === "client") {
  NodeRuntime.runMain(Effect.provide(printTotal, NodeRaft.layerClient(Counter, options)))
} else if (role === "sql") {
  NodeRuntime.runMain(Effect.scoped(Layer.build(NodeRaft.layer(Table, options))))
} else {
  const node = NodeRaft.layer(Counter, options)
  NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Layer.effectDiscard(printTotal), node)))
}
