/**
 * This file is wrong on purpose. It has mistakes that users make when they define or call a state machine, and
 * `machines/definition/mistakes.process.test.ts` checks what the compiler says about each of them.
 *
 * Each mistake must stay on one line, so the formatter skips this file. The test finds that line by the first
 * occurrence of a text, such as the mistake's name. Don't repeat such a text further up, even in a comment.
 */
import { Effect, Layer, Schema } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as StateMachine from "../../../src/StateMachine.ts"
import { Bank } from "../Bank.ts"

class Poor extends Schema.TaggedError<Poor>()("Poor", { balance: Schema.Int }) {}
const define = StateMachine.Service<never>()
// The valid parts that most definitions share: the state is a number, and `Add` takes `by`.
const [state, initial, payload, success] = [Schema.Int, 0, { by: Schema.Int }, Schema.Int] as const

// Mistakes in a single definition. The first argument names the mistake.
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

// Mistakes in a later version of a state machine. `First`, `Full` and `Totals` are valid first versions. All
// versions must have the same name, so here a comment at the end of the line names the mistake.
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
// A valid migration that adds a field. The fourth parameter of `apply` is the handler that it overrides.
const more = { previous: Totals, state: Schema.Struct({ total: state, count: state }), migrate: () => ({ total: 0, count: 0 }) }
define("totals", { previous: Totals, state: Schema.Struct({ total: Schema.String }), migrate: () => ({ total: "" }), commands: {} }) // changed field
define("totals", { ...more, commands: { Add: { payload, apply: (s, p, meta, previous) => previous(s, p, meta) } } }) // error of the previous handler
define("totals", { ...more, commands: { Add: { error: Poor, apply: (s, p, meta, previous) => previous(s, p, meta) } } }) // payload of the previous handler
define("totals", { ...more, commands: { Reset: { apply: (s, p, meta, previous): { state: typeof s } => previous(s, p, meta) } } }) // no previous handler

// Two more mistakes in a single definition. The Schema `withService` needs the service `Bank` to decode.
declare const withService: Schema.Codec<string, string, Bank>
define("field with a service", { state, initial, commands: { Add: { payload: { withService }, apply: (n) => ({ state: n }) } } })
define("error in one branch", { state, initial, commands: { Add: { apply: (n) => (n > 1 ? { error: new Poor({ balance: n }) } : { state: n }) } } })

// `Layer.provide` hides the node from `launch`, which needs `Layer.provideMerge`.
export const launched = NodeRaft.launch(Layer.provide(Layer.empty, Bank.layerMemory))

// Wrong calls: of an unknown command, without a field, and with a field of the wrong type.
export const program = Effect.gen(function* () {
  const bank = yield* Bank
  yield* bank.Withdraw({ of: "a" })
  yield* bank.Deposit({ to: "a" })
  yield* bank.Deposit({ to: "a", amount: "1" })
})

// The declared type leaves out `RaftError`, with which every call can fail.
export const total: Effect.Effect<void, never, Bank> = Effect.flatMap(Bank, (bank) => bank.Deposit({ to: "a", amount: 1 }))
