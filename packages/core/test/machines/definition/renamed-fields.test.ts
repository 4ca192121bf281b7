/**
 * Tests that a call or a timer of an earlier version never runs without a field that a later version has
 * renamed, and that a version which only drops a field still accepts it. Clusters run on virtual time.
 */
import { RaftTest } from "@effect-raft/testing"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { NodeId } from "../../../src/Identity.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as Versions from "../../../src/internal/machines/definition/Versions.ts"

const cents = Schema.Int
const text = Schema.optional(Schema.String)
const define = StateMachine.Service<"Billing">()

/** The state lists the currency of each booking. */
const V0 = define("test/Billing", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Book: {
      payload: { cents, currency: text },
      apply: (all, { currency = "EUR" }) => ({ state: [...all, currency] })
    },
    Plan: {
      apply: (state, _, meta) => {
        meta.schedule("Book", { cents: 5000, currency: "JPY" }, { after: "2 minutes" })
        return { state }
      }
    }
  },
  queries: { Rate: { payload: { currency: text }, success: Schema.Int, read: () => 1 } }
})

const V1 = define("test/Billing", {
  previous: V0,
  commands: {
    Book: { payload: { cents, code: text }, apply: (all, { code = "EUR" }) => ({ state: [...all, code] }) }
  },
  queries: { Rate: { payload: { code: text }, success: Schema.Int, read: () => 1 } }
})

const yen = { cents: 5000, currency: "JPY" }
const refusal = "version 1 of test/Billing drops payload.currency"

it.effect("the switch waits for a timer with a renamed field, and old clients are served meanwhile", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(V1, { startWith: V0, size: 1 })
    const machineStatus = Effect.suspend(() => cluster.machineNode(V1, "n1").status)
    yield* cluster.remote(V0, "n1").Plan()
    yield* cluster.deploy("n1", V1)
    yield* cluster.advance("10 seconds")
    assert.include((yield* machineStatus).failedUpgrade?.error, refusal)
    yield* cluster.remote(V0, "n1").Book(yen)

    yield* cluster.advance("3 minutes")
    assert.strictEqual((yield* machineStatus).version, 1)
    assert.deepStrictEqual(cluster.stateOf(V1, "n1"), ["JPY", "JPY"])
  })
)

it.effect("after the switch, an old client's call fails only if it sets the renamed field", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(V1, { size: 1 })
    yield* cluster.advance("5 seconds")
    const old = cluster.remote(V0, "n1")
    assert.include((yield* Effect.flip(old.Book(yen))).message, refusal)
    assert.include((yield* Effect.flip(old.Rate({ currency: "JPY" }))).message, refusal)
    yield* old.Book({ cents: 1, currency: undefined })
    assert.deepStrictEqual(cluster.stateOf(V1, "n1"), ["EUR"])
  })
)

it.effect("a call that an old client makes during the switch keeps its field, or fails", () =>
  Effect.gen(function* () {
    let program: TestCluster.Version = V0
    // With these delays, many calls reach the leader while its entry for the switch is being replicated.
    const network = {
      ...LinkFaults.reliable,
      requestDelayMillis: [20, 20],
      replyDelayMillis: [20, 20]
    } as const
    const cluster = yield* TestCluster.make(V1, { size: 3, seed: "1", network }, () => program)
    const leader = yield* cluster.awaitLeader()
    program = V1
    for (const nodeId of cluster.nodeIds) if (nodeId !== leader) yield* cluster.restart(nodeId)
    yield* cluster.restart(leader)

    const outcomes: Array<string> = []
    const book = (nodeId: NodeId) =>
      Effect.map(Effect.result(cluster.remote(V0, nodeId).Book(yen)), (result) =>
        outcomes.push(Result.isSuccess(result) ? "booked" : result.failure.message)
      )
    for (let round = 0; round < 100; round++) {
      for (const nodeId of cluster.nodeIds) yield* Effect.forkScoped(book(nodeId))
      yield* cluster.advance("20 millis")
    }
    yield* cluster.advance("5 seconds")
    assert.include(outcomes.join(), refusal)
    assert.notInclude(cluster.stateOf(leader), "EUR")
  })
)

/** Whether the last of these versions of a payload accepts `payload` from a client with the first. */
const accepts = (
  payload: object,
  first: Schema.Struct.Fields,
  ...later: ReadonlyArray<Schema.Struct.Fields>
): boolean => {
  const toCommands = (fields: Schema.Struct.Fields) => ({
    Book: { payload: fields as {}, apply: (state: number) => ({ state }) }
  })
  const oldest = define("test/Billing", { state: Schema.Int, initial: 0, commands: toCommands(first) })
  const { machine } = later.reduce(
    (previous, fields) => define("test/Billing", { previous, commands: toCommands(fields) }) as never,
    oldest
  ).internals
  const bytes = oldest.internals.machine.command.encode({ _tag: "Book", ...payload })
  return Result.isSuccess(
    Result.try(() => Versions.checkCommand(machine, machine.version, machine.command.decode(bytes), bytes))
  )
}

it("a field that is only dropped is accepted, even if a later version adds or renames another", () => {
  assert.isTrue(accepts(yen, { cents, currency: text }, { cents }))
  assert.isTrue(accepts(yen, { cents, currency: text }, { cents }, { cents, note: text }))
  assert.isTrue(accepts(yen, { cents, currency: text, a: text }, { cents, a: text }, { cents, b: text }))
})

const order = (fields: Schema.Struct.Fields) => ({ order: Schema.Struct(fields) })

it("a renamed field is refused if it is nested or has moved, and in all later versions", () => {
  assert.isFalse(accepts({ order: yen }, order({ cents, currency: text }), order({ cents, code: text })))
  assert.isFalse(
    accepts({ order: yen }, order({ cents, currency: text }), { ...order({ cents }), currency: text })
  )
  assert.isFalse(accepts(yen, { cents, currency: text }, { cents, code: text }, { cents }))
})

it("an old timer is accepted by a version that declares its renamed field again", () => {
  const V2 = define("test/Billing", {
    previous: V1,
    commands: { Book: { payload: { cents, code: text, currency: text }, apply: (state) => ({ state }) } }
  })
  const timer = V0.internals.machine.command.encode({ _tag: "Book", ...yen })
  const checkTimerAt = (version: number) => () =>
    Versions.checkItem(V2.internals.machine, version, false, timer)
  assert.throws(checkTimerAt(1), refusal)
  assert.doesNotThrow(checkTimerAt(2))
})

it("a field that has moved out of a Struct stays refused once that Struct is dropped", () => {
  const moved = { ...order({ cents }), currency: text }
  assert.isFalse(accepts({ order: yen }, order({ cents, currency: text }), moved, { currency: text }))
})

it("a renamed Struct is accepted only once it is declared again with all fields that the call sets", () => {
  const original = order({ cents, currency: text })
  const renamed = { purchase: Schema.optional(original.order) }
  assert.isFalse(accepts({ order: yen }, original, renamed, { ...renamed, ...order({ cents }) }))
  assert.isTrue(accepts({ order: yen }, original, renamed, { ...renamed, ...original }))
})
