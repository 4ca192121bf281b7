/**
 * `ClusterMachine` has two memory limits, one for the queues and one for the messages. A node's status
 * reports which share of each is in use, so that operators can be warned in time. The tests use one node in
 * memory.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"
import * as EncodedMessage from "../../src/internal/storage/EncodedMessage.ts"
import { request } from "../support/Messages.ts"
import { generousLimits } from "../support/Meta.ts"
import * as StoredWorkflows from "../support/StoredWorkflows.ts"

/** The share of this limit that is in use, from 0 to 1, or NaN if the status does not report it. */
const readShare = (limit: string) =>
  ClusterMachine.Node.use((node) => Effect.map(node.status, ({ usage }) => usage?.[limit] ?? NaN))

it.effect("the id of a completed element counts toward the limit of the queues until it is cleaned up", () =>
  Effect.gen(function* () {
    const queue = yield* PersistedQueue.make({ name: "mails", schema: Schema.Int })
    // An element whose id the application has chosen is remembered after its completion, to detect
    // duplicates.
    yield* queue.offer(1, { id: "first" })
    yield* queue.take(() => Effect.void)
    // It counts as a little over 512 bytes, so about 500,000 of its kind would fill the limit of 256 MiB.
    const elementsThatFit = 1 / (yield* readShare("queues"))
    assert.closeTo(elementsThatFit, 500_000, 25_000)

    const machine = yield* ClusterMachine
    yield* machine.CleanUpQueues({ completedTtlMillis: 0, failedTtlMillis: null })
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

it.effect(
  "the share of the messages is measured against the maxBytes that came with the latest request",
  () =>
    Effect.gen(function* () {
      const machine = yield* ClusterMachine
      assert.strictEqual(yield* readShare("messages"), 0)

      // This saves one request, with the limit `StoredWorkflows.maxBytes`.
      yield* StoredWorkflows.save([{ name: "Trip", id: "a", state: "running" }])
      const { bytes } = yield* machine.MessageUsage({ nowMillis: 0 })
      assert.strictEqual(yield* readShare("messages"), bytes / StoredWorkflows.maxBytes)

      // The next request comes from a process with a lower limit.
      const maxBytes = StoredWorkflows.maxBytes / 2
      yield* machine.SaveRequest({
        request: EncodedMessage.toRequest(request(), null, null),
        ...generousLimits,
        maxBytes
      })
      const { bytes: bytesOfBoth } = yield* machine.MessageUsage({ nowMillis: 0 })
      assert.strictEqual(yield* readShare("messages"), bytesOfBoth / maxBytes)
    }).pipe(Effect.provide(ClusterMachine.layerMemory))
)
