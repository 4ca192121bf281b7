import { RaftTest } from "@effect-raft/testing"
import { expect, it } from "@effect/vitest"
import { Clock, Effect } from "effect"
import * as Archive from "../../src/Archive.ts"
import * as ClockWarning from "../../src/internal/reading/ClockWarning.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { Chain, layer, layerDigest, logTo } from "../support/Archiving.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const start = Effect.gen(function* () {
  const store = yield* ObjectStore.makeMemory
  const right = yield* Clock.Clock
  const offset = { millis: 0 }
  const read = () => right.currentTimeMillisUnsafe() + offset.millis
  const wrong = Object.assign(Object.create(right) as Clock.Clock, {
    currentTimeMillisUnsafe: read,
    currentTimeMillis: Effect.sync(read)
  })
  const cluster = yield* RaftTest.make(Chain, { size: 1, app: layer(store) }).pipe(
    Effect.provideService(Clock.Clock, wrong),
    logTo([])
  )
  /** Returns the index of a write, and the right time shortly after it. */
  const write = Effect.gen(function* () {
    yield* cluster.client(Chain).Add({ value: 1 })
    yield* cluster.advance("2 seconds")
    return {
      index: cluster.stateOf(Chain, "n1").index,
      millis: Math.floor(right.currentTimeMillisUnsafe()) - 500
    }
  })
  const findWarning = Effect.fnUntraced(function* (millis: number) {
    const lines: Array<string> = []
    yield* Archive.export(store, { at: { millis }, machines: [Chain] }).pipe(
      logTo(lines),
      Effect.provide(layerDigest)
    )
    return lines.join()
  })
  return { cluster, findWarning, offset, write }
})

if (includesSlow)
  it.effect(
    "after a start with a clock that was ahead, an export warns at the affected times and names the index",
    () =>
      Effect.gen(function* () {
        const { cluster, findWarning, offset, write } = yield* start
        const before = yield* Effect.tap(write, write)
        yield* cluster.stop("n1")
        offset.millis = 60_000
        yield* cluster.start("n1")
        const uncorrected = yield* Effect.tap(write, write)
        offset.millis = 0
        const corrected = yield* Effect.tap(write, write)
        yield* cluster.advance("3 minutes")
        const caughtUp = yield* Effect.tap(write, write)

        expect(yield* findWarning(before.millis)).toBe("")
        expect(yield* findWarning(uncorrected.millis)).toContain("ahead of the clock")
        expect(yield* findWarning(corrected.millis)).toMatch(
          new RegExp(`an older state.* index ${corrected.index},`)
        )
        expect(yield* findWarning(caughtUp.millis)).toBe("")
      })
  )

it.effect("after the clock has jumped forward, an export warns that it may have later writes", () =>
  Effect.gen(function* () {
    const { cluster, findWarning, offset, write } = yield* start
    yield* write
    offset.millis = 20_000
    const { index, millis } = yield* Effect.tap(write, write)
    yield* Effect.andThen(cluster.advance("1 minute"), write)
    expect(yield* findWarning(millis + offset.millis)).toMatch(
      new RegExp(`behind the clock.* index ${index},`)
    )
  })
)

it("the warning names a time instead of an index if the entry is beyond the listed segments", () => {
  const [hourMillis, object] = [3_600_000, { key: "", sizeBytes: 1, lastHash: "", previousHash: "" }]
  const ahead = { ...object, firstIndex: 2, lastIndex: 2, firstMillis: 0, aheadMillis: 24 * hourMillis }
  const history = {
    name: "h",
    backups: [{ ...object, lastIndex: 900, lastMillis: 90 * hourMillis }],
    segments: [{ ...ahead, lastMillis: 30 * hourMillis }]
  }
  expect(ClockWarning.find(history, 29 * hourMillis)).toContain("around 1970-01-03T05:00:00.000Z,")
})
