/**
 * Tests a client of `Groups`, which spreads the keys of a state machine over several Raft groups (sharding).
 *
 * The group of a key depends on the number of groups, so clients and nodes must agree on that _count_. It is
 * part of each group's id: "1-of-2" is the second of two groups.
 *
 * Here each group is a cluster of one node. All run in this process, with real files and TCP.
 */
import { Groups, StateMachine } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
}) {}

class TwoGroups extends Groups.Service<TwoGroups>()("test/Two", { machine: Counter, count: 2 }) {}
class FourGroups extends Groups.Service<FourGroups>()("test/Four", { machine: Counter, count: 4 }) {}

const config = LongTimeouts.soleConfig

/** Starts a group's only node. Returns the node's own `Counter`, and the address for remote clients. */
const startGroup = Effect.fnUntraced(function* (groupId: string, directory?: string) {
  const { n1: listen, n2: clients } = yield* addresses
  const options = { nodeId: "n1", groupId, members: { n1: listen }, clients, config }
  const layer = NodeRaft.layer(Counter, { ...options, directory: directory ?? (yield* temporaryDirectory) })
  return { counter: Context.get(yield* Layer.build(layer), Counter), clients }
})

const startTwoGroups = Effect.map(Effect.all([startGroup("0-of-2"), startGroup("1-of-2")]), (groups) => ({
  /**
   * The option of a client. One that expects four groups gets the same two nodes again for groups 2 and 3.
   */
  endpoints: (index: number) => [groups[index % 2]!.clients],
  /** Reads the counter of each group on its node. */
  totals: Effect.forEach(groups, ({ counter }) => counter.state())
}))

/** The group of a key is its CRC-32, modulo the count. These names apply to a count of two. */
const keyOfGroup0 = "123456789"
const keyOfGroup1 = "a"

it.live("a client sends each command to the group of its key", () =>
  Effect.gen(function* () {
    const { endpoints, totals } = yield* startTwoGroups
    yield* TwoGroups.use(({ forKey }) =>
      Effect.forEach([keyOfGroup1, keyOfGroup1, keyOfGroup0], (key) => forKey(key).Increment())
    ).pipe(Effect.provide(NodeRaft.layerClient(TwoGroups, { ...LongTimeouts.client, endpoints })))
    assert.deepStrictEqual(yield* totals, [1, 2])
  })
)

it.live("a client with the wrong count of groups is refused without retries, and changes nothing", () =>
  Effect.gen(function* () {
    const { endpoints, totals } = yield* startTwoGroups
    const errors = yield* FourGroups.use(({ all }) =>
      Effect.forEach(all, (counter) => Effect.flip(counter.Increment()))
    ).pipe(Effect.provide(NodeRaft.layerClient(FourGroups, { ...LongTimeouts.client, endpoints })))
    for (const { message, outcome, reason } of errors) {
      // The client has not waited for a retry, and knows that its command had no effect.
      assert.deepInclude(reason, { _tag: "Unreachable", waitedMillis: 0 })
      assert.strictEqual(outcome, "none")
      assert.include(
        message,
        "expects 4 groups, but the cluster of node n1 has 2. Set the client's count to 2"
      )
    }
    assert.deepStrictEqual(yield* totals, [0, 0])
  })
)

it.live(
  "if the count is raised without splitting the data, a client refuses to use an added, empty group",
  () =>
    Effect.gen(function* () {
      const { endpoints } = yield* startTwoGroups
      // This group starts empty, and agrees with the client's count. It would answer for keys whose data is
      // in another group. The client notices only because it confirms its count with group 0 first.
      const { clients } = yield* startGroup("3-of-4")
      const { message, outcome } = yield* FourGroups.use(({ all }) => Effect.flip(all[3]!.state())).pipe(
        Effect.provide(
          NodeRaft.layerClient(FourGroups, {
            ...LongTimeouts.client,
            endpoints: (index) => (index === 3 ? [clients] : endpoints(index))
          })
        )
      )
      assert.strictEqual(outcome, "none")
      assert.include(message, "expects 4 groups, but the cluster of node n1 has 2")
    })
)

it.live("a node refuses to restart with a different count of groups, and names the stored count", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    yield* Effect.scoped(startGroup("0-of-2", directory))
    const { message } = yield* Effect.flip(startGroup("0-of-4", directory))
    assert.match(message, /\b2\b.*groups|groups.*\b2\b/)
  })
)
