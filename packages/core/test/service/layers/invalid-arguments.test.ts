/**
 * Tests calls with invalid arguments that get past the compiler, for example from plain JavaScript or through
 * a cast. Such a call must fail with an error that names the argument, and must not harm the node. The fuzzer
 * (`pnpm hunt requests`) tries many more.
 *
 * The tests run on a simulated cluster (`RaftTest.make`), or on `layerMemory`, which has no cluster.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { type AnyRaftError, specificOf } from "../../../src/RaftError.ts"
import * as RaftNode from "../../../src/RaftNode.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (total) => ({ state: total + 1 }) } }
}) {}

/** Gets a value of the wrong type past the compiler, as plain JavaScript would. */
const untyped = (value: unknown) => value as never

/** A call with an invalid argument, to one of the three services of the leader. */
type Call = (services: {
  readonly node: RaftNode.RaftNode["Service"]
  readonly counter: Counter["Service"]
  readonly machineNode: (typeof Counter.Node)["Service"]
}) => Effect.Effect<unknown, AnyRaftError>

const invalidCalls: ReadonlyArray<{ readonly what: string; readonly call: Call; readonly message: RegExp }> =
  [
    {
      what: "a transfer of leadership to an empty node id",
      call: ({ node }) => node.transferLeadership({ to: "" }),
      message: /^Invalid argument of transferLeadership: options.to: .*expected 1 to 64 letters/
    },
    {
      what: "a node id in place of the options of a transfer",
      call: ({ node }) => node.transferLeadership(untyped("n2")),
      message: /options: invalid value/
    },
    {
      what: "a learner with an invalid id",
      call: ({ node }) => node.changeMembership({ _tag: "AddLearner", nodeId: "n 4", address: "n4" }),
      message: /changeMembership: .*nodeId: invalid value/
    },
    {
      what: "a voter with an empty id",
      call: ({ node }) => node.changeMembership({ _tag: "ReplaceVoters", voters: [""] }),
      message: /change.voters.\d: /
    },
    {
      what: "an unknown kind of membership change",
      call: ({ node }) => node.changeMembership(untyped({ _tag: "Add" })),
      message: /change: invalid value/
    },
    {
      what: "a fraction as a log index",
      call: ({ machineNode }) => Stream.runHead(machineNode.committed({ from: 1.5 })),
      message: /committed: .*from: invalid value/
    },
    {
      what: "an invalid idempotency key, which the message does not show,",
      call: ({ counter }) => counter.Add({}, { idempotencyKey: "secret\n" }),
      // A message that showed the key would have it between "invalid value" and the colon.
      message: /idempotencyKey: invalid value: expected/
    },
    {
      what: "an idempotency key in place of the options of a command",
      call: ({ counter }) => counter.Add({}, untyped("secret")),
      message: /options: invalid value: /
    },
    {
      what: "an unknown consistency",
      call: ({ counter }) => counter.state({ consistency: untyped("old") }),
      message: /state: .*"stale"/
    }
  ]

describe("the validation of arguments", () => {
  for (const { call, message, what } of invalidCalls)
    it.effect(`${what} fails with InvalidArgument, and the leader continues`, () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Counter)
        const leader = yield* cluster.awaitLeader()
        yield* cluster.client(Counter).Add()
        const error = yield* cluster.drive(
          Effect.flip(
            call({
              node: cluster.node(leader),
              counter: cluster.at(Counter, leader),
              machineNode: cluster.machineNode(Counter, leader)
            })
          )
        )
        assert.strictEqual(specificOf(error.reason)._tag, "InvalidArgument")
        assert.strictEqual(error.outcome, "none")
        assert.match(error.message, message)
        yield* cluster.at(Counter, leader).Add()
        assert.strictEqual(yield* cluster.awaitLeader(), leader)
      })
    )

  it.effect(
    "a membership change that its caller modifies after the call is applied as it was validated",
    () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Counter, { spares: 1 })
        const leader = yield* cluster.awaitLeader()
        yield* cluster.client(Counter).Add()
        const change = { _tag: "AddLearner" as const, nodeId: "n4", address: "n4" }
        const changeMembership = cluster.node(leader).changeMembership(change)
        // The call has validated the change, but its Effect has not run yet.
        change.nodeId = ""
        assert.deepStrictEqual((yield* cluster.drive(changeMembership)).learners, [
          { id: "n4", address: "n4" }
        ])
      })
  )

  it.effect("requireOperator accepts a caller with additional fields", () =>
    Effect.gen(function* () {
      // `team` is not a field of a caller. It must not make the argument invalid.
      const caller = { kind: "client", id: "ann", team: "sales" } as const
      const node = yield* RaftNode.RaftNode
      assert.isUndefined(yield* node.requireOperator(caller))
    }).pipe(Effect.provide(Counter.layerMemory))
  )
})

describe("options that are confused with a payload", () => {
  /**
   * Counts the things in a trash can, which starts with one. Its methods take options separately from their
   * payloads, and the tests below confuse the two.
   */
  class Trash extends StateMachine.Service<Trash>()("test/Trash", {
    state: Schema.Int,
    initial: 1,
    commands: {
      Purge: { apply: () => ({ state: 0 }) },
      // `token` is also the name of an option of commands.
      Add: { payload: { token: Schema.Int }, apply: (count) => ({ state: count + 1 }) },
      PurgeLater: {
        apply: (count, _, meta) => {
          // The bug is on purpose: `after` belongs in the options, which are the third argument.
          meta.schedule("Purge", { after: "30 days" })
          return { state: count }
        }
      }
    },
    queries: { Count: { success: Schema.Int, read: (count) => count } }
  }) {}

  /**
   * A payload for `Add` with an option in it. The compiler allows the extra field, because it is passed as a
   * variable.
   */
  const payloadWithKey = { token: 1, idempotencyKey: "a" }

  /**
   * For each option, a call that wrongly puts it into the payload, where it would silently have no effect.
   */
  const misplacedOptions: Record<string, (trash: Trash["Service"]) => Effect.Effect<unknown, AnyRaftError>> =
    {
      token: (trash) => trash.Purge({ token: 1 }),
      idempotencyKey: (trash) => trash.Add(payloadWithKey),
      consistency: (trash) => trash.Count({ consistency: "stale" }),
      after: (trash) => trash.PurgeLater()
    }

  it.effect.each(Object.entries(misplacedOptions))("an option in a payload is refused: %s", ([name, call]) =>
    Effect.gen(function* () {
      const trash = yield* Trash
      assert.include((yield* Effect.flip(call(trash))).message, `${name} is an option`)
      assert.strictEqual(yield* trash.state(), 1)
    }).pipe(Effect.provide(Trash.layerMemory))
  )

  it.effect(
    "a payload may have a field named like an option if its Schema declares it, or if the call also passes options",
    () =>
      Effect.gen(function* () {
        const trash = yield* Trash
        yield* trash.Add({ token: 1 })
        yield* trash.Add(payloadWithKey, {})
        assert.strictEqual(yield* trash.Count(), 3, "the initial thing, and the two that were added")
      }).pipe(Effect.provide(Trash.layerMemory))
  )
})
