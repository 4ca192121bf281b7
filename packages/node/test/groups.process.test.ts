/** Several groups of one state machine, each a cluster of its own. */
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

class Two extends Groups.Service<Two>()("test/Two", { machine: Counter, count: 2 }) {}
class Four extends Groups.Service<Four>()("test/Four", { machine: Counter, count: 4 }) {}

const config = LongTimeouts.soleConfig

/** A cluster of one node. */
const startGroup = Effect.fnUntraced(function* (groupId: string, directory?: string) {
  const { n1: listen, n2: clients } = yield* addresses
  const options = { nodeId: "n1", groupId, members: { n1: listen }, clients, config }
  const layer = NodeRaft.layer(Counter, { ...options, directory: directory ?? (yield* temporaryDirectory) })
  return { counter: Context.get(yield* Layer.build(layer), Counter), clients }
})

const start = Effect.map(Effect.all([startGroup("0-of-2"), startGroup("1-of-2")]), (groups) => ({
  endpoints: (index: number) => [groups[index % 2]!.clients],
  totals: Effect.forEach(groups, ({ counter }) => counter.state())
}))

it.live("a client sends each command to the group of its key", () =>
  Effect.gen(function* () {
    const { endpoints, totals } = yield* start
    yield* Two.use(({ forKey }) =>
      Effect.forEach(["a", "a", "123456789"], (key) => forKey(key).Increment())
    ).pipe(Effect.provide(NodeRaft.layerClient(Two, { ...LongTimeouts.client, endpoints })))
    assert.deepStrictEqual(yield* totals, [1, 2])
  })
)

it.live("a client with another number of groups is refused without retries, and changes nothing", () =>
  Effect.gen(function* () {
    const { endpoints, totals } = yield* start
    const errors = yield* Four.use(({ all }) =>
      Effect.forEach(all, (counter) => Effect.flip(counter.Increment()))
    ).pipe(Effect.provide(NodeRaft.layerClient(Four, { ...LongTimeouts.client, endpoints })))
    for (const { message, outcome, reason } of errors) {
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

it.live("a group that a raised count has added is not used, although it runs on an empty directory", () =>
  Effect.gen(function* () {
    const { endpoints } = yield* start
    const { clients } = yield* startGroup("3-of-4")
    const { message, outcome } = yield* Four.use(({ all }) => Effect.flip(all[3]!.state())).pipe(
      Effect.provide(
        NodeRaft.layerClient(Four, {
          ...LongTimeouts.client,
          endpoints: (index) => (index === 3 ? [clients] : endpoints(index))
        })
      )
    )
    assert.strictEqual(outcome, "none")
    assert.include(message, "expects 4 groups, but the cluster of node n1 has 2")
  })
)

it.live("a node does not start on the directory of a group with another count", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    yield* Effect.scoped(startGroup("0-of-2", directory))
    assert.match((yield* Effect.flip(startGroup("0-of-4", directory))).message, /\b2\b.*groups|groups.*\b2\b/)
  })
)
