/** Arguments that get past the compiler. The fuzzer (`pnpm hunt requests`) tries many more. */
import { assert, it } from "@effect/vitest"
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

type Call = (
  node: RaftNode.RaftNode["Service"],
  counter: Counter["Service"],
  machineNode: (typeof Counter.Node)["Service"]
) => Effect.Effect<unknown, AnyRaftError>

const calls: ReadonlyArray<readonly [what: string, call: Call, message: RegExp]> = [
  [
    "a transfer to an empty name",
    (node) => node.transferLeadership({ to: "" }),
    /^Invalid argument of transferLeadership: options.to: .*expected 1 to 64 letters/
  ],
  ["a name instead of options", (node) => node.transferLeadership("n2" as never), /options: invalid value/],
  [
    "a learner with an invalid id",
    (node) => node.changeMembership({ _tag: "AddLearner", nodeId: "n 4", address: "n4" }),
    /changeMembership: .*nodeId: invalid value/
  ],
  [
    "an invalid voter",
    (node) => node.changeMembership({ _tag: "ReplaceVoters", voters: [""] }),
    /change.voters.\d: /
  ],
  ["an unknown change", (node) => node.changeMembership({ _tag: "Add" } as never), /change: invalid value/],
  [
    "a fraction as index",
    (_, __, node) => Stream.runHead(node.committed({ from: 1.5 })),
    /committed: .*from: invalid value/
  ],
  [
    "an invalid idempotency key, which is not shown,",
    (_, counter) => counter.Add({}, { idempotencyKey: "secret\n" }),
    /idempotencyKey: invalid value: expected/
  ],
  [
    "a key instead of options",
    (_, counter) => counter.Add({}, "secret" as never),
    /options: invalid value: /
  ],
  [
    "an unknown consistency",
    (_, counter) => counter.state({ consistency: "old" as never }),
    /state: .*"stale"/
  ]
]

it.effect.each(calls)("%s fails with InvalidArgument, and the leader continues", ([, call, message]) =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    const leader = yield* cluster.awaitLeader()
    yield* cluster.client(Counter).Add()
    const error = yield* cluster.drive(
      Effect.flip(
        call(cluster.node(leader), cluster.at(Counter, leader), cluster.machineNode(Counter, leader))
      )
    )
    assert.deepStrictEqual([specificOf(error.reason)._tag, error.outcome], ["InvalidArgument", "none"])
    assert.match(error.message, message)
    yield* cluster.at(Counter, leader).Add()
    assert.strictEqual(yield* cluster.awaitLeader(), leader)
  })
)

it.effect("a change that its caller modifies after the call is applied as it was validated", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { spares: 1 })
    const leader = yield* cluster.awaitLeader()
    yield* cluster.client(Counter).Add()
    const change = { _tag: "AddLearner" as const, nodeId: "n4", address: "n4" }
    const changed = cluster.node(leader).changeMembership(change)
    change.nodeId = ""
    assert.deepStrictEqual((yield* cluster.drive(changed)).learners, [{ id: "n4", address: "n4" }])
  })
)

class Trash extends StateMachine.Service<Trash>()("test/Trash", {
  state: Schema.Int,
  initial: 1,
  commands: {
    Purge: { apply: () => ({ state: 0 }) },
    Add: { payload: { token: Schema.Int }, apply: (count) => ({ state: count + 1 }) },
    PurgeLater: {
      apply: (count, _, meta) => {
        meta.schedule("Purge", { after: "30 days" })
        return { state: count }
      }
    }
  },
  queries: { Count: { success: Schema.Int, read: (count) => count } }
}) {}

const withKey = { token: 1, idempotencyKey: "a" }

it.effect.each(
  Object.entries<(trash: Trash["Service"]) => Effect.Effect<unknown, AnyRaftError>>({
    token: (trash) => trash.Purge({ token: 1 }),
    idempotencyKey: (trash) => trash.Add(withKey),
    consistency: (trash) => trash.Count({ consistency: "stale" }),
    after: (trash) => trash.PurgeLater()
  })
)("an option in a payload is refused: %s", ([name, call]) =>
  Effect.gen(function* () {
    const trash = yield* Trash
    assert.include((yield* Effect.flip(call(trash))).message, `${name} is an option`)
    assert.strictEqual(yield* trash.state(), 1)
  }).pipe(Effect.provide(Trash.layerMemory))
)

it.effect("a payload may have an option's name if it declares it, or if the call has options", () =>
  Effect.gen(function* () {
    const trash = yield* Trash
    yield* Effect.andThen(trash.Add({ token: 1 }), trash.Add(withKey, {}))
    assert.strictEqual(yield* trash.Count(), 3)
  }).pipe(Effect.provide(Trash.layerMemory))
)

it.effect("a caller may have more fields than its type", () =>
  Effect.gen(function* () {
    const caller = { kind: "client", id: "ann", team: "sales" } as const
    const node = yield* RaftNode.RaftNode
    assert.isUndefined(yield* node.requireOperator(caller))
  }).pipe(Effect.provide(Counter.layerMemory))
)
