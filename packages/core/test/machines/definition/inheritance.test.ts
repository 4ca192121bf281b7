/** What a version inherits. mistakes.process.test.ts has what the compiler says about it. */
import { assert, it } from "@effect/vitest"
import * as Cron from "effect/Cron"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { TestClock } from "effect/testing"
import * as Contract from "../../../src/Contract.ts"
import { AccessDenied } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const payload = { amount: Schema.Int }

class V0 extends StateMachine.Service<V0>()("test/Account", {
  state: Schema.Struct({ balance: Schema.Int }),
  initial: { balance: 0 },
  allow: { operate: () => new AccessDenied({ kind: "PermissionDenied", detail: "closed" }) },
  jobs: { Mail: {} },
  commands: {
    Deposit: { payload, apply: ({ balance }, { amount }) => ({ state: { balance: balance + amount } }) },
    Double: { apply: ({ balance }) => ({ state: { balance: balance * 2 } }) }
  },
  queries: { Balance: { success: Schema.Int, read: ({ balance }) => balance } }
}) {}

class V1 extends StateMachine.Service<V1>()("test/Account", {
  previous: V0,
  commands: {
    Deposit: {
      payload,
      apply: ({ balance }, { amount }, meta) => {
        meta.schedule("Double", {}, { after: "1 minute" })
        meta.schedule("Mail", {})
        return { state: { balance: balance + amount - 1 } }
      }
    }
  }
}) {}

class V2 extends StateMachine.Service<V2>()("test/Account", {
  previous: V1,
  migrate: ({ balance }) => ({ balance: balance + 100 })
}) {}

it.effect("a version keeps the state, commands, queries and jobs that it does not replace", () =>
  Effect.gen(function* () {
    const account = yield* V2
    yield* account.Deposit({ amount: 11 })
    assert.strictEqual(yield* account.Balance(), 110)
    yield* TestClock.adjust("1 minute")
    yield* account.Double()
    assert.deepStrictEqual(yield* account.state(), { balance: 440 })
    assert.isTrue(V2.internals.machine.definition.allow !== undefined)
  }).pipe(Effect.provide(V2.layerMemory))
)

it("without drops what it names, also for later versions", () => {
  const define = StateMachine.Service<never>()
  const previous = define("test/Account", {
    previous: V0,
    without: ["Double", "Balance", "allow"]
  })
  const { allow, commands, jobs, queries } = define("test/Account", { previous }).internals.machine.definition
  assert.hasAllKeys({ ...commands, ...jobs, ...queries }, ["Deposit", "Mail"])
  assert.isUndefined(allow)
})

const newState = { previous: V0, state: Schema.Int, migrate: () => 0 }

it.each<readonly [message: string, definition: object]>([
  ["would lose Deposit, Double, Balance, allow. Define each again", newState],
  ['without: ["allow"]', { ...newState, without: ["Deposit", "Double", "Balance"] }],
  ["initial would be ignored", { previous: V0, initial: { balance: 1 } }],
  ["a new state needs migrate", { previous: V0, state: Schema.Int }],
  ["must list names of the previous version: Deposit, ", { previous: V0, without: ["Dubble"] }],
  ['without is "Double", but must list', { previous: V0, without: "Double" }],
  ["without needs a previous version", { state: Schema.Int, initial: 0, without: [] }],
  ['"Double" names more than one', { previous: V0, queries: { Double: { read: () => 0 } } }]
])("a wrong version throws in JavaScript too: %s", (message, definition) =>
  assert.throws(() => StateMachine.Service()("test/Account", definition as never), message)
)

const to = Schema.Literals(["ann", "bob"])
const withMail = (fields: Schema.Struct.Fields) => ({ jobs: { Mail: { payload: fields } } })
const defineAfterMail = (definition: object) => {
  const define = StateMachine.Service<never>()
  const previous = define("test/Mailer", {
    state: Schema.Int,
    initial: 0,
    commands: {},
    jobs: { Mail: { payload: { to } } }
  })
  return define("test/Mailer", { previous, ...definition } as never)
}

it.each<readonly [message: string, definition: object]>([
  ["Remove it from the without list", { without: ["Mail"] }],
  ["payload.language differs", withMail({ to, lang: Schema.optional(to), language: Schema.String })],
  ["payload.to differs", withMail({ to: Schema.Int })],
  ['payload.to("bob") differs', withMail({ to: Schema.Literals(["ann", "carol"]) })]
])("a version that could not run a job of the previous one is rejected: %s", (message, definition) =>
  assert.throws(() => defineAfterMail(definition), message)
)

it("a version may add an optional field to a job, also one with required parts", () =>
  assert.doesNotThrow(() => defineAfterMail(withMail({ to, copy: Schema.optional(Schema.Struct({ to })) }))))

const defineClub = (definition: object) => StateMachine.Service<never>()("test/Club", definition as never)
const state = Schema.Struct({ count: Schema.Int })
const allow = () => true
const apply = (current: typeof state.Type) => ({ state: current })
const cron = Cron.parseUnsafe("* * * * *")
const Count = { success: Schema.Int, read: () => 0 }
const Billing = StateMachine.implement(
  { commands: { Bill: {}, Purge: {} }, queries: { Count: { success: Schema.Int } }, jobs: { Mail: {} } },
  {
    Bill: { allow, apply },
    Purge: { allow, apply, role: "operator", freesSpace: true, renewsLease: true },
    Count: { allow, read: Count.read },
    Mail: { maxAttempts: 3, timeout: 5, onFailure: "Purge" }
  },
  { state, crons: { billing: { cron, run: "Bill" }, mail: { cron, run: "Mail" } } }
)
const Club = defineClub({
  state,
  initial: { count: 0 },
  allow: { operate: allow, session: allow },
  ...Billing
})
const afterClub = (definition: object) => defineClub({ previous: Club, ...definition })
/** A new feature whose cron has the same label as that of `Billing`. */
const withSameLabel = (run: string, payload?: object) =>
  StateMachine.implement(
    { commands: { Tidy: { payload: { days: Schema.Int } } } },
    { Tidy: { allow, apply } },
    {
      state,
      crons: { billing: { cron: Cron.parseUnsafe("0 3 * * *"), run, ...(payload && { payload }) } as never }
    }
  )
const tidy = withSameLabel("Tidy", { days: 1 })

it.each<readonly [string, object, ReadonlyArray<string>]>([
  ["adds one", { crons: { purge: { cron, run: "Purge" } } }, ["billing Bill", "mail Mail", "purge Purge"]],
  ["replaces one", { crons: { billing: { cron, run: "Purge" } } }, ["billing Purge", "mail Mail"]],
  ["has a feature that changes the time of one", withSameLabel("Bill"), ["billing Bill", "mail Mail"]],
  [
    "drops one, and has a feature with its label",
    { without: ["Bill"], ...tidy },
    ["mail Mail", "billing Tidy"]
  ],
  ["drops the command of one", { without: ["Bill"] }, ["mail Mail"]]
])("the other crons remain when a version %s", (_, definition, expected) =>
  assert.deepEqual(
    afterClub(definition).internals.machine.crons.map(({ label, name }) => `${label} ${name}`),
    expected
  )
)

it("a command, a job and allow keep the options that a version leaves out", () => {
  const { definition } = afterClub({
    allow: { operate: allow },
    commands: { Purge: { allow, apply, renewsLease: false } },
    jobs: { Mail: { timeout: undefined } }
  }).internals.machine
  assert.include(definition.commands["Purge"], { role: "operator", freesSpace: true, renewsLease: false })
  assert.deepEqual(definition.jobs, { Mail: { maxAttempts: 3, timeout: undefined, onFailure: "Purge" } })
  assert.isFunction(definition.allow?.session)
})

const larger = Schema.Struct({ ...state.fields, note: Schema.optional(Schema.String) })
const migrate = (before: unknown) => before

it.each<readonly [message: string, definition: object]>([
  ["would end the inherited cron of that name, which runs Bill", tidy],
  [
    "would end the inherited cron of that name, which runs Tidy",
    { previous: afterClub({ without: ["Bill"], ...tidy }), ...withSameLabel("Tidy", { days: 7 }) }
  ],
  ["Bill is defined again without the allow rule", { commands: { Bill: { apply } } }],
  ["Count is defined again without the allow rule", { queries: { Count } }],
  [
    "would lose allow.session",
    { state: Schema.Int, migrate, allow: { operate: allow }, without: ["Bill", "Purge", "Count"] }
  ],
  ["Bill was implemented for a different state", { state: larger, migrate, ...Contract.merge(Billing) }],
  ["list only the new ones", { previous: afterClub({ state: larger, migrate }), ...Billing }],
  ["Pass the same Schema", { previous: undefined, state: larger, initial: { count: 0 }, ...Billing }],
  [
    "bring back the billing that version 1",
    { previous: afterClub({ crons: { billing: { cron, run: "Purge" } } }), ...Billing }
  ],
  [
    "bring back the Mail that version 1",
    { previous: afterClub({ jobs: { Mail: { maxAttempts: 9 } } }), ...Billing }
  ],
  ["bring back the Bill that version 1", { previous: afterClub({ without: ["Bill"] }), ...Billing }],
  [
    "bring back the Count that version 1",
    { previous: afterClub({ queries: { Count: { ...Count, allow } } }), ...Billing }
  ]
])("a version that would lose a part of an earlier one is refused: %s", (message, definition) =>
  assert.throws(() => afterClub(definition), message)
)

it("a feature may be listed again while neither it nor the state has changed", () =>
  assert.doesNotThrow(() => afterClub({ previous: afterClub(Billing), ...Billing })))
