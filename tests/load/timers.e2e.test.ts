/**
 * Many timers on three nodes with files and TCP, which share this process. The times are printed, not
 * asserted.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { join } from "node:path"
import { scaled } from "../../tools/vitest/Scale.ts"
import { addresses, temporaryDirectory } from "../support/Command.ts"

/** One timer in so many records its lateness. */
const sampled = 100

class Alarms extends StateMachine.Service<Alarms>()("test/Alarms", {
  state: Schema.Struct({ fired: Schema.Int, lateMillis: Schema.Array(Schema.Finite) }),
  initial: { fired: 0, lateMillis: [] },
  commands: {
    /** Timers that are due one after the other, or all at `atMillis`. */
    Set: {
      payload: { count: Schema.Int, atMillis: Schema.Finite, everyMillis: Schema.Finite },
      apply: (state, { atMillis, count, everyMillis }, meta) => {
        for (let at = 0; at < count; at++) {
          const dueMillis = Math.max(meta.timestampMillis, atMillis + at * everyMillis)
          const isSampled = everyMillis > 0 || at % sampled === 0
          meta.schedule("Ring", isSampled ? { dueMillis } : {}, { after: dueMillis - meta.timestampMillis })
        }
        return { state }
      }
    },
    Ring: {
      payload: { dueMillis: Schema.optionalKey(Schema.Finite) },
      apply: ({ fired, lateMillis }, { dueMillis }, { timestampMillis }) => ({
        state: {
          fired: fired + 1,
          lateMillis: dueMillis === undefined ? lateMillis : [...lateMillis, timestampMillis - dueMillis]
        }
      })
    }
  },
  queries: {
    HasFired: {
      payload: { count: Schema.Int },
      success: Schema.Boolean,
      read: ({ fired }, { count }) => fired >= count
    }
  }
}) {}

const percentile = (values: ReadonlyArray<number>, share: number) =>
  values.toSorted((a, b) => a - b)[Math.ceil(share * values.length) - 1]!

it.live("100,000 timers that are due at once each run once, none early, and cause no election", () =>
  Effect.gen(function* () {
    const [directory, members] = [yield* temporaryDirectory, yield* addresses]
    // Three nodes share one event loop here, and other tests share the machine.
    const config = { electionTimeout: "2 seconds" } as const
    const nodes = yield* Effect.forEach(Object.keys(members), (nodeId) =>
      Layer.build(NodeRaft.layer(Alarms, { nodeId, members, directory: join(directory, nodeId), config }))
    )
    const [alarms, node] = [Context.get(nodes[0]!, Alarms), Context.get(nodes[0]!, RaftNode)]
    const fired = (count: number) =>
      Effect.andThen(
        Stream.runHead(Stream.filter(alarms.HasFired.changes({ count }), (has) => has)),
        alarms.state()
      )
    yield* Stream.runHead(Stream.filter(node.statusChanges, ({ leader }) => leader !== null))
    const { term } = yield* node.status

    const steady = 500
    yield* alarms.Set({ count: steady, atMillis: Date.now() + 200, everyMillis: 4 })
    const { lateMillis: first } = yield* fired(steady)

    const batches = scaled(100, 5)
    const burst = 1_000 * batches
    const atMillis = Date.now() + 50 * batches
    for (let batch = 0; batch < batches; batch++)
      yield* alarms.Set({ count: 1_000, atMillis, everyMillis: 0 })
    const pending = (yield* node.status).machines[0]!.schedule
    const state = yield* fired(steady + burst)
    const seconds = (Date.now() - atMillis) / 1000

    assert.strictEqual(state.fired, steady + burst)
    assert.isAtLeast(Math.min(...state.lateMillis), 0)
    assert.strictEqual((yield* node.status).term, term)
    yield* Effect.log(
      `250 timers a second are ${percentile(first, 0.99)} ms late at p99. ${burst} that are due at once (${pending.count} were ` +
        `pending, in ${pending.bytes} bytes) run at ${Math.round(burst / seconds)} a second, and are ` +
        `${percentile(state.lateMillis.slice(steady), 0.99)} ms late at p99`
    )
  })
)
