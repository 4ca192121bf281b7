import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"
import * as StoredWorkflows from "../support/StoredWorkflows.ts"

const readShare = (limit: string) =>
  ClusterMachine.Node.use((node) => Effect.map(node.status, ({ usage }) => usage?.[limit] ?? NaN))

it.effect("the id of a completed element counts toward the limit of the queues until it is forgotten", () =>
  Effect.gen(function* () {
    const queue = yield* PersistedQueue.make({ name: "mails", schema: Schema.Int })
    yield* queue.offer(1, { id: "first" })
    yield* queue.take(() => Effect.void)
    assert.closeTo(1 / (yield* readShare("queues")), 500_000, 25_000)
    yield* (yield* ClusterMachine).CleanUpQueues({ completedTtlMillis: 0, failedTtlMillis: null })
    assert.strictEqual(yield* readShare("queues"), 0)
  }).pipe(
    Effect.provide(
      PersistedQueue.layer.pipe(
        Layer.provide(RaftPersistedQueue.layer),
        Layer.provideMerge(ClusterMachine.layerMemory)
      )
    )
  )
)

it.effect("messages are measured against the maxBytes of the last request", () =>
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    assert.strictEqual(yield* readShare("messages"), 0)
    yield* StoredWorkflows.save([{ name: "Trip", id: "a", state: "running" }])
    const { bytes } = yield* cluster.MessageUsage({ nowMillis: 0 })
    assert.strictEqual(yield* readShare("messages"), bytes / StoredWorkflows.maxBytes)
  }).pipe(Effect.provide(ClusterMachine.layerMemory))
)
