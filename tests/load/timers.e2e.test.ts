/**
 * Runs many timers on three nodes with real files and TCP, all in this process. First they are due at a
 * steady rate, and then in one burst. How late they fire is only printed, because it depends on the host.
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

/** In a burst, only one of this many timers records its lateness, which keeps the state small. */
const timersPerSample = 100

/** Counts the timers that have fired, and records by how much the sampled ones were late. */
class Alarms extends StateMachine.Service<Alarms>()("test/Alarms", {
  state: Schema.Struct({ fired: Schema.Int, lateMillis: Schema.Array(Schema.Finite) }),
  initial: { fired: 0, lateMillis: [] },
  commands: {
    /**
     * Schedules `count` timers, the first at `atMillis` and the others `everyMillis` apart. An `everyMillis`
     * of 0 makes a burst. Otherwise, all timers are sampled.
     */
    Set: {
      payload: { count: Schema.Int, atMillis: Schema.Finite, everyMillis: Schema.Finite },
      apply: (state, { atMillis, count, everyMillis }, meta) => {
        for (let index = 0; index < count; index++) {
          const dueMillis = Math.max(meta.timestampMillis, atMillis + index * everyMillis)
          const isSampled = everyMillis > 0 || index % timersPerSample === 0
          meta.schedule("Ring", isSampled ? { dueMillis } : {}, { after: dueMillis - meta.timestampMillis })
        }
        return { state }
      }
    },
    /** The command of each timer. Only a sampled timer has `dueMillis`. */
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

/** The smallest value that is at least as large as this share of the values. */
const percentile = (values: ReadonlyArray<number>, share: number) =>
  values.toSorted((a, b) => a - b)[Math.ceil(share * values.length) - 1]!

it.live(
  "100,000 timers that are due at once all fire without causing an election, and no sampled one is early",
  () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const members = yield* addresses
      // The timeout is long because the three nodes share one event loop, and other tests share the host.
      const config = { electionTimeout: "2 seconds" } as const
      const nodes = yield* Effect.forEach(Object.keys(members), (nodeId) =>
        Layer.build(NodeRaft.layer(Alarms, { nodeId, members, directory: join(directory, nodeId), config }))
      )
      const alarms = Context.get(nodes[0]!, Alarms)
      const node = Context.get(nodes[0]!, RaftNode)
      /** Waits until this many timers have fired in total, and returns the state. */
      const awaitFired = (count: number) =>
        Effect.andThen(
          Stream.runHead(Stream.filter(alarms.HasFired.changes({ count }), (hasFired) => hasFired)),
          alarms.state()
        )
      yield* Stream.runHead(Stream.filter(node.statusChanges, ({ leader }) => leader !== null))
      const { term } = yield* node.status

      // A steady rate: one timer every 4 ms, which is 250 a second.
      const steadyCount = 500
      yield* alarms.Set({ count: steadyCount, atMillis: Date.now() + 200, everyMillis: 4 })
      const { lateMillis: steadyLateMillis } = yield* awaitFired(steadyCount)

      // The burst. It is due after 50 ms for each batch, which leaves time to schedule them first.
      const batches = scaled(100, 5)
      const timersPerBatch = 1_000
      const burstCount = timersPerBatch * batches
      const atMillis = Date.now() + 50 * batches
      for (let batch = 0; batch < batches; batch++)
        yield* alarms.Set({ count: timersPerBatch, atMillis, everyMillis: 0 })
      const pending = (yield* node.status).machines[0]!.schedule
      const state = yield* awaitFired(steadyCount + burstCount)
      const burstSeconds = (Date.now() - atMillis) / 1000

      assert.strictEqual(state.fired, steadyCount + burstCount)
      assert.isAtLeast(Math.min(...state.lateMillis), 0)
      assert.strictEqual((yield* node.status).term, term)

      const burstLateMillis = state.lateMillis.slice(steadyCount)
      yield* Effect.log(
        `250 timers a second are ${percentile(steadyLateMillis, 0.99)} ms late at p99. ${burstCount} that are due at once (${pending.count} were ` +
          `pending, in ${pending.bytes} bytes) run at ${Math.round(burstCount / burstSeconds)} a second, and are ` +
          `${percentile(burstLateMillis, 0.99)} ms late at p99`
      )
    })
)
