/**
 * Tests the cache of docs/guides/workflows/caches.md, on an in-memory key-value store and with virtual time.
 * The guide shows the code between the `guide:` comments, word for word.
 */
import { assert, it } from "@effect/vitest"
import { TestClock } from "effect/testing"
import * as Guide from "./Guide.ts"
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

let computations = 0

/**
 * Stands in for the application's expensive work. Each result has a new number, which shows whether a report
 * came from the cache.
 */
const computeReport = (month: string) =>
  Effect.sync(() => {
    computations += 1
    return `${month}: ${computations}`
  })

it.effect(
  "a newly opened cache returns the stored report, and computes it again once it is over a day old",
  () =>
    Effect.gen(function* () {
      // Each call opens a new cache, so a cached report can only come from the key-value store.
      const get = Effect.scoped(Effect.flatMap(reports, (cache) => cache.get(new Report({ month: "May" }))))
      assert.deepStrictEqual([yield* get, yield* get], ["May: 1", "May: 1"])
      yield* TestClock.adjust("25 hours")
      assert.strictEqual(yield* get, "May: 2")
    }).pipe(Effect.provide(Layer.provide(persistence, Kv.layerMemory)))
)

it("the guide shows the same code that this file tests", () => {
  const regions = Guide.readRegions(import.meta.filename)
  assert.lengthOf(regions, 1)
  assert.includeMembers(Guide.readUnmarkedBlocks("docs/guides/workflows/caches.md"), regions)
})
