/** The cache of docs/guides/workflows/queues-and-caches.md, which stands in this file word for word. */
import { assert, it } from "@effect/vitest"
import { TestClock } from "effect/testing"
import { readFileSync } from "node:fs"
import { Kv } from "@effect-raft/kv/Kv"

// guide: cache
import * as KeyValueStore from "@effect-raft/kv/KeyValueStore"
import { Effect, Layer, Schema } from "effect"
import { Persistable, PersistedCache, Persistence } from "effect/persistence"

class Report extends Persistable.Class<{ payload: { month: string } }>()("Report", {
  primaryKey: ({ month }) => month,
  success: Schema.String
}) {}

const reports = PersistedCache.make(({ month }: Report) => computeReport(month), {
  storeId: "reports",
  timeToLive: () => "1 day"
})

const persistence = Persistence.layerKvs.pipe(Layer.provide(KeyValueStore.layer({ prefix: "cache/" })))
// guide: end

let computed = 0
const computeReport = (month: string) => Effect.sync(() => `${month}: ${++computed}`)

it.effect("a report is computed once a day, also by a cache that was just opened", () =>
  Effect.gen(function* () {
    const get = Effect.scoped(Effect.flatMap(reports, (cache) => cache.get(new Report({ month: "May" }))))
    assert.deepStrictEqual([yield* get, yield* get], ["May: 1", "May: 1"])
    yield* TestClock.adjust("25 hours")
    assert.strictEqual(yield* get, "May: 2")
  }).pipe(Effect.provide(Layer.provide(persistence, Kv.layerMemory)))
)

it("the guide shows this file", () => {
  const [, code] = /^\/\/ guide: cache\n([^]*?)\/\/ guide: end/m.exec(
    readFileSync(new URL(import.meta.url), "utf8")
  )!
  const guide = readFileSync(
    new URL("../../docs/guides/workflows/queues-and-caches.md", import.meta.url),
    "utf8"
  )
  assert.include(guide, `\`\`\`ts\n${code}\`\`\``)
})
