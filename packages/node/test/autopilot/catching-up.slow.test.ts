/**
 * A node that is behind catches up over a slow link, with every kind of state, or the leader says why it
 * can't.
 */
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import { assert, describe, it } from "@effect/vitest"
import { Effect, type Scope } from "effect"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import { kinds, make, MiB, stateBytes } from "../support/SlowLink.ts"

const test = (
  title: string,
  body: () => Generator<Effect.Effect<unknown, Error, Scope.Scope>, void, never>
) =>
  it.live(
    title,
    () =>
      VirtualRuntime.run(Effect.gen(body).pipe(Effect.scoped, TestStopwatch.provide), { seed: title }).exit
  )

describe.each(Object.entries(kinds))("%s", (_, kind) => {
  test("an emptied node votes again after one snapshot, under writes at half of the link's speed", function* () {
    const { empty, healthOfN3, link, peer, seen, start, stop, write } = yield* make(kind)
    Object.assign(link, { mibPerSecond: 16, snapshotWeight: 10 })
    yield* Effect.all([stop("n3"), empty("n3"), start("n3"), write(16, 8)])
    const { missingBytes, receiving } = yield* peer
    assert.strictEqual(receiving, "Snapshot")
    assert.closeTo(missingBytes / MiB, 18, 4)
    yield* write(56, 8)
    assert.deepStrictEqual(
      [yield* healthOfN3, seen.snapshots.size, (yield* peer).receiving],
      ["Healthy", 1, null]
    )
    assert.isBelow(seen.maxLogBytes, 19 * MiB)
    assert.notMatch(seen.warnings.join(), /not catching up/)
  })

  test("a node that was away gets only what it missed, from a different leader too", function* () {
    const { healthOfN3, seen, start, stop, write } = yield* make(kind)
    const missedMiB = kind === kinds["an engine of unknown size"] ? 100 : 10
    yield* Effect.all([stop("n3"), write(missedMiB), stop("n1"), start("n1"), Effect.sleep("1 minute")])
    seen.sentBytes = 0
    yield* Effect.andThen(start("n3"), Effect.sleep("2 seconds"))
    assert.deepStrictEqual([yield* healthOfN3, seen.snapshots.size], ["Healthy", 0])
    assert.isAbove(seen.pages, 0)
    assert.closeTo(seen.sentBytes / MiB, missedMiB, 1)
  })

  test("the leader warns if the cap is too small", function* () {
    const { empty, link, seen, start, stop, write } = yield* make(kind, MiB)
    Object.assign(link, { mibPerSecond: 16, snapshotWeight: 12 })
    yield* Effect.all([stop("n3"), empty("n3"), start("n3"), write(32, 8)])
    assert.match(seen.warnings.join(), /n3 is not catching up: it needs another snapshot.*maxRetainedBytes/)
  })
})

const engine = kinds["an engine"]

test("if a voter's link is too slow, the leader warns, and the autopilot is waiting for it", function* () {
  const { at, link, peer, seen, start, stop, write } = yield* make(kinds["an engine of unknown size"])
  link.mibPerSecond = 2
  yield* Effect.all([stop("n3"), write(30), start("n3"), write(105, 3)])
  assert.match(seen.warnings.join(), /n3 is not catching up: it is missing 6\d MiB.*link/)
  const { missingBytes, receiving } = yield* peer
  assert.deepStrictEqual(
    [receiving, (yield* at("n1").autopilot.status).activity],
    ["Entries", "it is waiting for n3 to catch up"]
  )
  assert.closeTo(missingBytes / MiB, 65, 2)
  yield* Effect.sleep("40 seconds")
  assert.deepStrictEqual([(yield* at("n1").autopilot.status).activity, seen.snapshots.size], [null, 0])
})

test("a node that keeps losing ground on a small state skips ahead with snapshots", function* () {
  const { link, peer, seen, write } = yield* make(engine)
  link.mibPerSecond = 8
  yield* write(400)
  assert.isAbove(seen.snapshots.size, 1)
  assert.isBelow((yield* peer).missingBytes, 100 * MiB)
})

test("a healthy follower of a small state gets no snapshot from bursts of writes", function* () {
  const { healthOfN3, link, seen, write } = yield* make(engine)
  link.mibPerSecond = 30
  yield* Effect.repeat(Effect.andThen(write(20, 1000), Effect.sleep(700)), { times: 5 })
  assert.deepStrictEqual([yield* healthOfN3, seen.snapshots.size], ["Healthy", 0])
  assert.isAbove(seen.pages, 0)
})

test("a snapshot crosses a link of 4 Mbit/s only once", function* () {
  const { empty, healthOfN3, link, seen, start, stop } = yield* make(engine)
  link.mibPerSecond = 0.45
  seen.sentBytes = 0
  yield* Effect.all([stop("n3"), empty("n3"), start("n3"), Effect.sleep("15 seconds")])
  assert.strictEqual(yield* healthOfN3, "Healthy")
  assert.closeTo(seen.sentBytes, stateBytes, MiB / 8)
})
