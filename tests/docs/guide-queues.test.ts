/** The examples of docs/guides/workflows/queues-and-caches.md, which stand in this file word for word. */
// guide: layers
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
  yield* queue.offer({ to: "ann@example.com" }, { id: "order 17 was sent" })
})

const worker = Effect.flatMap(mails, (queue) =>
  queue
    .take(({ to }, { attempts }) => sendMail(to, attempts))
    .pipe(Effect.ignoreCause({ log: "Warn" }), Effect.forever)
)
// guide: end

const cluster = ClusterMachine.layerMemory
// guide: app
const app = Layer.effectDiscard(Effect.forkScoped(worker)).pipe(
  Layer.provideMerge(queues),
  Layer.provideMerge(cluster)
)
// guide: end

import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import { readFileSync } from "node:fs"

const done: Array<string> = []
const isSent = Deferred.makeUnsafe<void>()
const sendMail = (to: string, attempts: number) =>
  to === "unknown"
    ? Effect.fail("no address")
    : Effect.andThen(
        Effect.sync(() => done.push(`${to} ${attempts}`)),
        Deferred.succeed(isSent, undefined)
      )

it.effect("the examples of the guide do what it says", () =>
  Effect.gen(function* () {
    yield* Effect.flatMap(mails, (queue) => queue.offer({ to: "unknown" }))
    yield* order
    yield* order
    yield* Deferred.await(isSent)
    assert.deepStrictEqual(done, ["ann@example.com 1"])
  }).pipe(Effect.provide(app))
)

it("the guide shows this file", () => {
  const file = readFileSync(new URL(import.meta.url), "utf8")
  const guide = readFileSync(
    new URL("../../docs/guides/workflows/queues-and-caches.md", import.meta.url),
    "utf8"
  )
  const examples = Array.from(
    file.matchAll(/^\/\/ guide: \w+\n([^]*?)\/\/ guide: end/gm),
    ([, code]) => code!
  )
  assert.strictEqual(examples.length, 3)
  for (const code of examples) assert.include(guide, `\`\`\`ts\n${code}\`\`\``)
})
