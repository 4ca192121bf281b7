/**
 * Tests the warning that an export logs if it is asked for a time at which the log's timestamps were wrong.
 * The log's time never goes back, and follows a jump of the clock only slowly, so the two can differ for a
 * while. A time that a user remembers then selects the wrong entry, and the warning suggests an index
 * instead. Above a minute of difference, the export fails with that suggestion.
 *
 * The node runs on virtual time, with a clock that the tests shift. The object store is in memory.
 */
import { RaftTest } from "@effect-raft/testing"
import { expect, it } from "@effect/vitest"
import { Clock, Effect, Stream } from "effect"
import * as Archive from "../../src/Archive.ts"
import * as ClockWarning from "../../src/internal/reading/ClockWarning.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { Chain, layerArchiver, layerDigest, logTo } from "../support/Archiving.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

/** Starts a cluster of one node, whose clock is `offset.millis` ahead of the test's. */
const start = Effect.gen(function* () {
  const store = yield* ObjectStore.makeMemory
  const testClock = yield* Clock.Clock
  const offset = { millis: 0 }
  const read = () => testClock.currentTimeMillisUnsafe() + offset.millis
  const nodeClock = Object.assign(Object.create(testClock) as Clock.Clock, {
    currentTimeMillisUnsafe: read,
    currentTimeMillis: Effect.sync(read)
  })
  const cluster = yield* RaftTest.make(Chain, { size: 1, app: layerArchiver(store) }).pipe(
    Effect.provideService(Clock.Clock, nodeClock),
    logTo([])
  )
  /**
   * Makes a write and lets two seconds pass. Returns its index, and a time in that pause by the test's clock.
   */
  const write = Effect.gen(function* () {
    yield* cluster.client(Chain).Add({ value: 1 })
    yield* cluster.advance("2 seconds")
    return {
      index: cluster.stateOf(Chain, "n1").index,
      millis: Math.floor(testClock.currentTimeMillisUnsafe()) - 500
    }
  })
  /** Like `write`, but another write follows, so that the archive reaches beyond the returned time. */
  const writeTwice = Effect.tap(write, write)
  const exportAt = (at: Archive.ExportOptions["at"]) =>
    Effect.provide(Archive.export(store, { at, machines: [Chain] }), layerDigest)
  /** What an export of the time `millis` logs, or "" if it logs nothing. */
  const findWarning = Effect.fnUntraced(function* (millis: number) {
    const lines: Array<string> = []
    yield* exportAt({ millis }).pipe(logTo(lines))
    return lines.join()
  })
  return { cluster, exportAt, findWarning, offset, store, write, writeTwice }
})

if (includesSlow)
  it.effect(
    "after a start with a clock that was ahead, an export warns at the affected times and names the index",
    () =>
      Effect.gen(function* () {
        const { cluster, findWarning, offset, writeTwice } = yield* start
        const before = yield* writeTwice

        // The node starts with a clock that is a minute ahead, and the log's time jumps with it.
        yield* cluster.stop("n1")
        offset.millis = 60_000
        yield* cluster.start("n1")
        const uncorrected = yield* writeTwice

        // The clock is corrected. The log's time cannot go back, so it stays ahead for a while.
        offset.millis = 0
        const corrected = yield* writeTwice

        // The log's time and the clock agree again.
        yield* cluster.advance("3 minutes")
        const caughtUp = yield* writeTwice

        expect(yield* findWarning(before.millis)).toBe("")
        expect(yield* findWarning(uncorrected.millis)).toContain("ahead of the clock")
        expect(yield* findWarning(corrected.millis)).toMatch(
          new RegExp(`an older state.* index ${corrected.index},`)
        )
        expect(yield* findWarning(caughtUp.millis)).toBe("")
      })
  )

it.effect("after the clock has jumped forward, an export warns that the time may select a newer state", () =>
  Effect.gen(function* () {
    const { cluster, findWarning, offset, write, writeTwice } = yield* start
    yield* write
    offset.millis = 20_000
    const { index, millis } = yield* writeTwice
    yield* Effect.andThen(cluster.advance("1 minute"), write)
    // The user asks for the time that the node's clock showed.
    expect(yield* findWarning(millis + offset.millis)).toMatch(
      new RegExp(`behind the clock.* a newer state.* index ${index},`)
    )
  })
)

it.effect("after a clock was an hour ahead, an export refuses the affected times, and takes an index", () =>
  Effect.gen(function* () {
    const { cluster, exportAt, offset, store, writeTwice } = yield* start
    const before = yield* writeTwice
    yield* cluster.stop("n1")
    offset.millis = 3_600_000
    yield* cluster.start("n1")
    const uncorrected = yield* writeTwice
    offset.millis = 0
    const { index, millis } = yield* writeTwice

    for (const affected of [uncorrected.millis, millis])
      expect(yield* Effect.flip(exportAt({ millis: affected }))).toMatchObject({ reason: "InvalidRequest" })
    const { message } = yield* Effect.flip(exportAt({ millis }))
    expect(message).toMatch(new RegExp(`ahead of the clock.* index ${index},.*archive log.*--at INDEX`))

    // The way out: the log only warns, and an index works, even with a time beside it, as in `nearest`.
    const lines: Array<string> = []
    yield* Stream.runDrain(Archive.log(store, { at: { millis }, machines: [Chain] })).pipe(logTo(lines))
    expect(lines.join()).toContain("ahead of the clock")
    expect((yield* exportAt({ index, millis })).header.snapshot.lastIndex).toBe(index)
    expect((yield* exportAt({ millis: before.millis })).header.snapshot.lastIndex).toBe(before.index)
  })
)

it.effect("after the clock has jumped forward by an hour, an export refuses the affected time", () =>
  Effect.gen(function* () {
    const { exportAt, offset, write, writeTwice } = yield* start
    yield* write
    offset.millis = 3_600_000
    const { millis } = yield* writeTwice
    const { message } = yield* Effect.flip(exportAt({ millis }))
    expect(message).toContain("behind the clock")
  })
)

it("the warning suggests a time instead of an index if the entry is beyond the listed segments", () => {
  const hourMillis = 3_600_000
  const unusedFields = { key: "", sizeBytes: 1, lastHash: "", previousHash: "" }
  // A segment is an object with entries of the log, and an export lists only those near the requested time.
  // This one ends at hour 30 of the log's time, which was 24 hours ahead of the clock.
  const segment = {
    ...unusedFields,
    firstIndex: 2,
    lastIndex: 2,
    firstMillis: 0,
    lastMillis: 30 * hourMillis,
    aheadMillis: 24 * hourMillis
  }
  // This backup shows that the log continues long after that segment.
  const backup = { ...unusedFields, lastIndex: 900, lastMillis: 90 * hourMillis }
  const history = { name: "h", backups: [backup], segments: [segment] }
  // Hour 29 by the clock is hour 53 in the log: two days and five hours.
  expect(ClockWarning.find(history, 29 * hourMillis)).toContain("around 1970-01-03T05:00:00.000Z,")
})
