/**
 * Runs the work queue of docs/guides/workflows/queues.md, with its state machine in memory and a fake
 * `sendMail`.
 *
 * The guide shows the code between each pair of `guide:` comments word for word, so change both together.
 */
// guide: layers
import { Caller } from "@effect-raft/core"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import * as RaftPersistedQueue from "@effect-raft/workflows/RaftPersistedQueue"
import { Effect, Layer, Schema } from "effect"
import { PersistedQueue } from "effect/persistence"

const queues = PersistedQueue.layer.pipe(Layer.provideMerge(RaftPersistedQueue.layer))
// guide: end

// guide: queue
const mails = PersistedQueue.make({ name: "mails", schema: Schema.Struct({ to: Schema.String }) })

const order = Effect.gen(function* () {
  const queue = yield* mails
  yield* Caller.asServer(queue.offer({ to: "ann@example.com" }, { id: "order 17 was sent" }))
})

const worker = Effect.flatMap(mails, (queue) =>
  queue
    .take(({ to }, { attempts }) => sendMail(to, attempts))
    .pipe(Caller.asServer, Effect.ignoreCause({ log: "Warn" }), Effect.forever)
)
// guide: end

/** The guide leaves this layer to the reader. In production, it is a node or a client. */
const cluster = ClusterMachine.layerMemory

// guide: app
const app = Layer.effectDiscard(Effect.forkScoped(worker)).pipe(
  Layer.provideMerge(queues),
  Layer.provideMerge(cluster)
)
// guide: end

import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import { TestClock } from "effect/testing"
import * as Guide from "./Guide.ts"

const sentMails: Array<{ readonly to: string; readonly attempts: number }> = []
const firstMailSent = Deferred.makeUnsafe<void>()

/** Stands in for the reader's own function. It fails for the recipient "unknown", and records other mails. */
const sendMail = (to: string, attempts: number) =>
  to === "unknown"
    ? Effect.fail("no address")
    : Effect.andThen(
        Effect.sync(() => sentMails.push({ to, attempts })),
        Deferred.succeed(firstMailSent, undefined)
      )

it.effect("the worker continues after a mail has failed, and sends only one mail for a repeated order", () =>
  Effect.gen(function* () {
    yield* Effect.flatMap(mails, (queue) => queue.offer({ to: "unknown" }))
    yield* order
    yield* order
    yield* Deferred.await(firstMailSent)
    assert.deepStrictEqual(sentMails, [{ to: "ann@example.com", attempts: 1 }])

    // Give the worker time to send a duplicate, if there were one in the queue.
    yield* TestClock.adjust("1 second")
    assert.lengthOf(sentMails, 1)
  }).pipe(Effect.provide(app))
)

it("the guide shows the three examples exactly as they are in this file", () => {
  const regions = Guide.readRegions(import.meta.filename)
  assert.lengthOf(regions, 3)
  assert.includeMembers(Guide.readUnmarkedBlocks("docs/guides/workflows/queues.md"), regions)
})
