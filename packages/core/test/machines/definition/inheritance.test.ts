/**
 * Tests what a version of a state machine inherits from its `previous` one, and that a definition throws if
 * it would lose something by accident. Only the first test runs a machine; the others examine definitions.
 *
 * Many definitions here are cast to `never`, as if nothing had checked their types.
 * `mistakes.process.test.ts` tests what the compiler says about such definitions.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cron from "effect/Cron"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { TestClock } from "effect/testing"
import * as Contract from "../../../src/Contract.ts"
import { AccessDenied } from "../../../src/RaftError.ts"
import * as Caller from "../../../src/Caller.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

describe("state, methods and `without`", () => {
  const payload = { amount: Schema.Int }

  /** An account with one of each part that can be inherited: commands, a query, a job and an `allow` rule. */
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

  /** Replaces only `Deposit`, which now takes a fee of 1, and schedules an inherited command and job. */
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

  /** Replaces nothing. Its migration adds 100 to the balance. */
  class V2 extends StateMachine.Service<V2>()("test/Account", {
    previous: V1,
    migrate: ({ balance }) => ({ balance: balance + 100 })
  }) {}

  it.effect("a version keeps the state, commands, queries and jobs that it does not replace", () =>
    Effect.gen(function* () {
      const account = yield* V2
      yield* account.Deposit({ amount: 11 })
      assert.strictEqual(yield* account.Balance(), 100 + 11 - 1)

      // The balance is doubled twice: by the timer that `Deposit` has scheduled, and by a call.
      yield* TestClock.adjust("1 minute")
      yield* account.Double()
      assert.deepStrictEqual(yield* account.state(), { balance: 110 * 2 * 2 })
    }).pipe(Caller.asServer, Effect.provide(V2.layerMemory))
  )

  it("a version keeps the `allow` rules that it does not replace", () =>
    assert.isDefined(V2.internals.machine.definition.allow))

  it("the parts that a version lists in `without` are missing from the next version too", () => {
    const define = StateMachine.Service<never>()
    const previous = define("test/Account", {
      previous: V0,
      without: ["Double", "Balance", "allow"]
    })
    const next = define("test/Account", { previous })
    const { allow, commands, jobs, queries } = next.internals.machine.definition
    assert.hasAllKeys({ ...commands, ...jobs, ...queries }, ["Deposit", "Mail"])
    assert.isUndefined(allow)
  })

  /** A version whose state has another shape, so the handlers of `V0` do not fit it. */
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
  ])("an invalid version throws when it is defined: %s", (message, definition) =>
    assert.throws(() => StateMachine.Service()("test/Account", definition as never), message)
  )
})

describe("jobs", () => {
  const to = Schema.Literals(["ann", "bob"])
  const withMail = (fields: Schema.Struct.Fields) => ({ jobs: { Mail: { payload: fields } } })

  /**
   * Defines the version after one that has the job `Mail`, with the payload `{ to }`. Such jobs may still be
   * scheduled when the cluster moves to the next version, so that version must be able to run them.
   */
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

  it("a version may add an optional field to a job, even a Struct with required fields", () =>
    assert.doesNotThrow(() =>
      defineAfterMail(withMail({ to, copy: Schema.optional(Schema.Struct({ to })) }))
    ))
})

describe("features, crons and options", () => {
  const defineClub = (definition: object) => StateMachine.Service<never>()("test/Club", definition as never)
  const state = Schema.Struct({ count: Schema.Int })
  // A rule, a handler, a schedule and a query, whose contents do not matter here.
  const allow = () => true
  const apply = (current: typeof state.Type) => ({ state: current })
  const cron = Cron.parseUnsafe("* * * * *")
  const Count = { success: Schema.Int, read: () => 0 }

  /**
   * A _feature_: methods, jobs and crons with their handlers, which a definition includes by spreading it.
   * `Purge` and `Mail` set options, so that the tests can see whether those are inherited. A cron's _label_
   * is its key in `crons`.
   */
  const Billing = StateMachine.implement(
    { commands: { Bill: {}, Purge: {} }, queries: { Count: { success: Schema.Int } }, jobs: { Mail: {} } },
    {
      Bill: { allow, apply },
      Purge: { allow, apply, role: "operator", freesSpace: true, renewsLease: true },
      Count: { allow, read: Count.read },
      Mail: { maxAttempts: 3, timeout: "5 seconds", onFailure: "Purge" }
    },
    { state, crons: { billing: { cron, run: "Bill" }, mail: { cron, run: "Mail" } } }
  )

  /** Version 0 in the remaining tests. */
  const Club = defineClub({
    state,
    initial: { count: 0 },
    allow: { operate: allow, session: allow },
    ...Billing
  })

  /** Defines the version after `Club`, or the one after `definition.previous` if that is set. */
  const afterClub = (definition: object) => defineClub({ previous: Club, ...definition })

  /** Makes another feature, with the command `Tidy` and a nightly cron that is also labelled "billing". */
  const featureWithBillingCron = (run: string, cronPayload?: object) =>
    StateMachine.implement(
      { commands: { Tidy: { payload: { days: Schema.Int } } } },
      { Tidy: { allow, apply } },
      {
        state,
        crons: {
          billing: {
            cron: Cron.parseUnsafe("0 3 * * *"),
            run,
            ...(cronPayload && { payload: cronPayload })
          } as never
        }
      }
    )
  const Tidying = featureWithBillingCron("Tidy", { days: 1 })

  // Each expected cron is written as its label, followed by the command or job that it runs.
  it.each<{ change: string; definition: object; expectedCrons: ReadonlyArray<string> }>([
    {
      change: "adds one",
      definition: { crons: { purge: { cron, run: "Purge" } } },
      expectedCrons: ["billing Bill", "mail Mail", "purge Purge"]
    },
    {
      change: "replaces one",
      definition: { crons: { billing: { cron, run: "Purge" } } },
      expectedCrons: ["billing Purge", "mail Mail"]
    },
    {
      change: "changes the time of one, in a feature",
      definition: featureWithBillingCron("Bill"),
      expectedCrons: ["billing Bill", "mail Mail"]
    },
    {
      change: "drops one, and a feature has its label",
      definition: { without: ["Bill"], ...Tidying },
      expectedCrons: ["mail Mail", "billing Tidy"]
    },
    { change: "drops the command of one", definition: { without: ["Bill"] }, expectedCrons: ["mail Mail"] }
  ])("the other crons remain when a version $change", ({ definition, expectedCrons }) => {
    const { crons } = afterClub(definition).internals.machine
    assert.deepEqual(
      crons.map(({ label, name }) => `${label} ${name}`),
      expectedCrons
    )
  })

  it("a command, a job and `allow` that are defined again inherit the options that they leave out", () => {
    const { definition } = afterClub({
      allow: { operate: allow },
      commands: { Purge: { allow, apply, renewsLease: false } },
      jobs: { Mail: { timeout: undefined } }
    }).internals.machine
    assert.include(definition.commands["Purge"], { role: "operator", freesSpace: true, renewsLease: false })
    assert.deepEqual(definition.jobs, { Mail: { maxAttempts: 3, timeout: undefined, onFailure: "Purge" } })
    assert.isFunction(definition.allow?.session)
  })

  const largerState = Schema.Struct({ ...state.fields, note: Schema.optional(Schema.String) })
  const migrate = (before: unknown) => before

  it.each<readonly [message: string, definition: object]>([
    // A feature's cron has the label of an inherited one, but runs another command or has another payload.
    ["would end the inherited cron of that name, which runs Bill", Tidying],
    [
      "would end the inherited cron of that name, which runs Tidy",
      {
        previous: afterClub({ without: ["Bill"], ...Tidying }),
        ...featureWithBillingCron("Tidy", { days: 7 })
      }
    ],
    // An access rule is missing.
    ["Bill is defined again without the allow rule", { commands: { Bill: { apply } } }],
    ["Count is defined again without the allow rule", { queries: { Count } }],
    [
      "would lose allow.session",
      { state: Schema.Int, migrate, allow: { operate: allow }, without: ["Bill", "Purge", "Count"] }
    ],
    // `Billing` is used with a larger state, whose new field its handlers could erase.
    [
      "Bill was implemented for a different state",
      { state: largerState, migrate, ...Contract.merge(Billing) }
    ],
    ["list only the new ones", { previous: afterClub({ state: largerState, migrate }), ...Billing }],
    ["Pass the same Schema", { previous: undefined, state: largerState, initial: { count: 0 }, ...Billing }],
    // Version 2 lists `Billing` again, which would undo what version 1 has changed.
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

  it("a version may take a method from a feature whose cron an earlier version has replaced", () => {
    const previous = afterClub({ crons: { billing: { cron, run: "Purge" } } })
    const { crons } = afterClub({ previous, commands: { Charge: Billing.commands.Bill } }).internals.machine
    assert.deepEqual(
      crons.map(({ name }) => name),
      ["Purge", "Mail"]
    )
  })

  it("a feature may be listed again while neither it nor the state has changed", () => {
    const version1 = afterClub(Billing)
    assert.doesNotThrow(() => afterClub({ previous: version1, ...Billing }))
  })
})

describe("a version that lists only a part of a feature", () => {
  const state = Schema.Struct({ count: Schema.Int })
  const byHand = { allow: () => true, apply: (current: typeof state.Type) => ({ state: current }) }
  const Counting = StateMachine.implement(
    { commands: { Add: {}, Reset: {} } },
    { Add: byHand, Reset: byHand },
    { state }
  )
  const Merged = Contract.merge(Counting, { commands: { Tidy: byHand } })

  /** Defines two versions, of which the second lists only `Add`. Returns the names of its commands. */
  const listOnlyAdd = (first: object, { commands: { Add } }: { commands: { Add: object } }) => {
    const define = (parts: object) => StateMachine.Service<never>()("Counter", parts as never)
    const previous = define({ state, initial: { count: 0 }, ...first })
    return Object.keys(define({ previous, commands: { Add } }).internals.machine.unchecked.commands)
  }

  it("inherits a hand-written command of a merged feature", () => {
    assert.sameMembers(listOnlyAdd(Merged, Merged), ["Add", "Reset", "Tidy"])
  })

  it("inherits a command with which the previous version has replaced that of the feature", () => {
    const first = { commands: { ...Counting.commands, Reset: byHand } }
    assert.sameMembers(listOnlyAdd(first, Counting), ["Add", "Reset"])
  })

  it("is refused if it would keep a hand-written command that is older than the feature", () => {
    assert.throws(() => listOnlyAdd({ commands: { Reset: byHand } }, Counting), "declares commands.Reset")
  })
})
