/**
 * The program that runs on Bun and Deno. Its arguments are the name of a role, and that role's options as
 * JSON.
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
const options = JSON.parse(process.argv[3]!) as never
const printTotal = Counter.use((counter) =>
  Effect.flatMap(counter.state(), (total) => Console.log(`total ${total}`))
)

if (role === "client") NodeRuntime.runMain(Effect.provide(printTotal, NodeRaft.layerClient(Counter, options)))
else if (role === "sql") NodeRuntime.runMain(Effect.scoped(Layer.build(NodeRaft.layer(Table, options))))
else
  NodeRuntime.runMain(
    NodeRaft.launch(Layer.provideMerge(Layer.effectDiscard(printTotal), NodeRaft.layer(Counter, options)))
  )
