/** Mistakes in a definition or a call. The test beside it compares what the compiler says. */
import { Effect, Layer, Schema } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as StateMachine from "../../../src/StateMachine.ts"
import { Bank } from "../Bank.ts"

class Poor extends Schema.TaggedError<Poor>()("Poor", { balance: Schema.Int }) {}
const define = StateMachine.Service<never>()
const [state, initial, payload, success] = [Schema.Int, 0, { by: Schema.Int }, Schema.Int] as const

define("wrong reply", { state, initial, commands: { Add: { payload, success, apply: (n, { by }) => ({ state: n + by, success: "x" }) } } })
define("no reply", { state, initial, commands: { Add: { payload, success, apply: (n, { by }) => ({ state: n + by }) } } })
define("no handler", { state, initial, commands: { Add: { payload } } })
define("undeclared error", { state, initial, commands: { Add: { payload, apply: (n) => ({ error: new Poor({ balance: n }) }) } } })
define("misspelt key", { state, initial, commands: { Add: { payload, sucess: success, apply: (n) => ({ state: n }) } } })
define("unknown field", { state, initial, commands: { Add: { payload, apply: (n, { bye }) => ({ state: n + bye }) } } })
define("wrong state", { state, initial, commands: { Add: { payload, apply: () => ({ state: "x" }) } } })
define("wrong answer", { state, initial, commands: {}, queries: { Total: { success, read: (n) => String(n) } } })
define("wrong initial state", { state, initial: "0", commands: {} })
define("bare state", { state, initial, commands: { Add: { apply: (n) => n + 1 } } })
define("an effect", { state, initial, commands: { Add: { apply: (n) => Effect.succeed({ state: n }) } } })
define("undeclared reply", { state, initial, commands: { Add: { apply: (n) => ({ state: n, success: n }) } } })
define("misspelt field", { state: Schema.Struct({ status: Schema.String }), initial: { status: "" }, commands: { Close: { apply: (s) => ({ state: { ...s, staus: "closed" } }) } } })
define("list of errors", { state, initial, commands: { Add: { error: [Poor], apply: (n) => ({ state: n }) } } })
define("error of a query", { state, initial, commands: {}, queries: { Total: { success, read: (n) => ({ error: new Poor({ balance: n }) }) } } })
const First = define("versions", { state, initial, commands: {} })
define("versions", { previous: First, state: Schema.Struct({ total: state, count: state }), migrate: (total) => ({ total }), commands: {} }) // incomplete migration
define("versions", { previous: First, state, commands: {} }) // no migration
const Full = define("full", { state, initial, commands: { Add: { payload, apply: (n) => ({ state: n }) }, Reset: { apply: () => ({ state: 0 }) } }, queries: { Total: { success, read: (n) => n } } })
define("full", { previous: Full, state, migrate: (n) => n, without: ["Total"], commands: { Reset: { apply: () => ({ state: 0 }) } } }) // lost command
define("full", { previous: Full, state, migrate: (n) => n, without: ["Add", "Reset"], queries: { Other: { success, read: () => 0 } } }) // lost query
define("full", { previous: Full, without: ["Ad"] }) // misspelt without
define("full", { previous: Full, commands: { Add: { apply: () => ({ state: "x" }) } } }) // wrong inherited state
define("full", { previous: Full, without: ["Add"], commands: { Later: { apply: (n, _, meta) => (meta.schedule("Add", { by: 1 }), { state: n }) } } }) // dropped, but scheduled
define("full", { previous: Full, without: ["Add"] }).use((full) => full.Add({ by: 1 })) // dropped, but called
const Totals = define("totals", { state: Schema.Struct({ total: state }), initial: { total: 0 }, commands: { Add: { payload, error: Poor, apply: (s) => ({ state: s }) } } })
const more = { previous: Totals, state: Schema.Struct({ total: state, count: state }), migrate: () => ({ total: 0, count: 0 }) }
define("totals", { previous: Totals, state: Schema.Struct({ total: Schema.String }), migrate: () => ({ total: "" }), commands: {} }) // changed field
define("totals", { ...more, commands: { Add: { payload, apply: (s, p, meta, previous) => previous(s, p, meta) } } }) // error of the previous handler
define("totals", { ...more, commands: { Add: { error: Poor, apply: (s, p, meta, previous) => previous(s, p, meta) } } }) // payload of the previous handler
define("totals", { ...more, commands: { Reset: { apply: (s, p, meta, previous): { state: typeof s } => previous(s, p, meta) } } }) // no previous handler
declare const withService: Schema.Codec<string, string, Bank>
define("field with a service", { state, initial, commands: { Add: { payload: { withService }, apply: (n) => ({ state: n }) } } })
define("error in one branch", { state, initial, commands: { Add: { apply: (n) => (n > 1 ? { error: new Poor({ balance: n }) } : { state: n }) } } })
export const launched = NodeRaft.launch(Layer.provide(Layer.empty, Bank.layerMemory))

export const program = Effect.gen(function* () {
  const bank = yield* Bank
  yield* bank.Withdraw({ of: "a" })
  yield* bank.Deposit({ to: "a" })
  yield* bank.Deposit({ to: "a", amount: "1" })
})
export const total: Effect.Effect<void, never, Bank> = Effect.flatMap(Bank, (bank) => bank.Deposit({ to: "a", amount: 1 }))
