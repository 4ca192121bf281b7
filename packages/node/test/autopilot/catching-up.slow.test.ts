/**
 * Tests that a node which is behind catches up over a slow link, or that the leader says why it can't
 * (docs/concepts/catching-up.md). The leader sends either a snapshot or the missing entries. It _retains_
 * compacted entries in its store for that, up to `maxRetainedBytes`, and reads them back in _pages_.
 *
 * `make` starts three nodes in memory, on virtual time, with a state of 4 MiB (`stateBytes`). n1 leads, and
 * n3 is the node that falls behind. Of what it returns:
 *
 * - `link` limits the traffic to n3. Each byte of a snapshot counts `snapshotWeight` times, so that the small
 *   state acts like a large one.
 * - `write(mib, mibPerSecond = 20)` writes that many MiB at n1, and returns when it is done.
 * - `empty` deletes the data of a stopped node.
 * - `peer` is n1's view of n3.
 * - `seen` records the snapshots and bytes sent to n3, the pages read, the warnings, and the largest size of
 *   n1's log in memory.
 */
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import { assert, describe, it } from "@effect/vitest"
import { Effect, type Scope } from "effect"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import { kinds, make, MiB, stateBytes } from "../support/SlowLink.ts"

/** Declares a test on virtual time, in which SQL statements take no time. The title is also the seed. */
const test = (
  title: string,
  body: () => Generator<Effect.Effect<unknown, Error, Scope.Scope>, void, never>
) =>
  it.live(
    title,
    () =>
      VirtualRuntime.run(Effect.gen(body).pipe(Effect.scoped, TestStopwatch.provide), { seed: title }).exit
  )

// Two of the kinds of state: storage engines under `OnDiskRaft`. A leader never prefers a snapshot to entries
// that it still has if it does not know the size of the state.
const engine = kinds["an engine"]
const engineOfUnknownSize = kinds["an engine of unknown size"]

describe.each(Object.entries(kinds))("with %s", (_, kind) => {
  test("a node that has lost its data is healthy after one snapshot, under writes at half of the link's speed", function* () {
    const { empty, healthOfN3, link, peer, seen, start, stop, write } = yield* make(kind)
    // The snapshot counts as 40 MiB, and so takes 2.5 seconds.
    link.mibPerSecond = 16
    link.snapshotWeight = 10
    const writtenMiBPerSecond = 8
    yield* stop("n3")
    yield* empty("n3")
    yield* start("n3")

    // After two seconds, n3 is missing these 16 MiB, and up to 4 MiB of the snapshot.
    yield* write(16, writtenMiBPerSecond)
    const { missingBytes, receiving } = yield* peer
    assert.strictEqual(receiving, "Snapshot")
    assert.closeTo(missingBytes / MiB, 18, 4)

    // Seven more seconds are enough to catch up, although the writes continue. A rebuilt node is healthy only
    // once it votes again.
    yield* write(56, writtenMiBPerSecond)
    assert.strictEqual(yield* healthOfN3, "Healthy")
    assert.strictEqual(seen.snapshots.size, 1)
    assert.isNull((yield* peer).receiving)
    // The leader has kept compacting its log: less than 19 of the 72 MiB were ever in memory.
    assert.isBelow(seen.maxLogBytes, 19 * MiB)
    assert.notMatch(seen.warnings.join(), /not catching up/)
  })

  test("a node that was away gets only the entries that it has missed, even if the leader has changed", function* () {
    const { at, healthOfN3, seen, start, stop, write } = yield* make(kind)
    // Up to 16 MiB, entries always count as cheaper than a snapshot. If the state's size is unknown, any
    // amount does.
    const missedMiB = kind === engineOfUnknownSize ? 100 : 10
    yield* stop("n3")
    yield* write(missedMiB)

    // Restart the leader, so that n2 takes over, and must serve n3 from what it has retained as a follower.
    yield* stop("n1")
    yield* start("n1")
    yield* Effect.sleep("1 minute")
    assert.strictEqual((yield* at("n2").node.status).role, "Leader")

    seen.sentBytes = 0
    yield* start("n3")
    yield* Effect.sleep("2 seconds")
    assert.strictEqual(yield* healthOfN3, "Healthy")
    assert.strictEqual(seen.snapshots.size, 0)
    assert.isAbove(seen.pages, 0)
    assert.closeTo(seen.sentBytes / MiB, missedMiB, 1)
  })

  test("the leader warns if maxRetainedBytes is too small for what is written during a snapshot", function* () {
    const maxRetainedBytes = MiB
    const { empty, link, seen, start, stop, write } = yield* make(kind, maxRetainedBytes)
    // The snapshot counts as 48 MiB, and so takes three seconds, in which 24 MiB are written.
    link.mibPerSecond = 16
    link.snapshotWeight = 12
    yield* stop("n3")
    yield* empty("n3")
    yield* start("n3")
    yield* write(32, 8)
    assert.match(seen.warnings.join(), /n3 is not catching up: it needs another snapshot.*maxRetainedBytes/)
  })
})

test("if a voter's link is slower than the writes, the leader warns, and the autopilot waits for that voter", function* () {
  const { at, link, peer, seen, start, stop, write } = yield* make(engineOfUnknownSize)
  const autopilotActivity = Effect.map(at("n1").autopilot.status, ({ activity }) => activity)
  link.mibPerSecond = 2

  // n3 misses 30 MiB, and then loses another MiB in each of 35 seconds. The leader warns after 30 seconds
  // without progress.
  yield* stop("n3")
  yield* write(30)
  yield* start("n3")
  yield* write(105, 3)
  assert.match(seen.warnings.join(), /n3 is not catching up: it is missing 6\d MiB.*link/)
  const { missingBytes, receiving } = yield* peer
  assert.strictEqual(receiving, "Entries")
  assert.strictEqual(yield* autopilotActivity, "it is waiting for n3 to catch up")
  assert.closeTo(missingBytes / MiB, 30 + 35, 2)

  // Without further writes, the link carries the missing entries in about 33 seconds.
  yield* Effect.sleep("40 seconds")
  assert.isNull(yield* autopilotActivity)
  assert.strictEqual(seen.snapshots.size, 0)
})

test("a node that keeps losing ground on a small state skips ahead with snapshots", function* () {
  const { link, peer, seen, write } = yield* make(engine)
  // The writes take 20 seconds, in which the link carries 160 MiB. Without snapshots, n3 would end up missing
  // 240 MiB.
  link.mibPerSecond = 8
  yield* write(400)
  assert.isAbove(seen.snapshots.size, 1)
  assert.isBelow((yield* peer).missingBytes, 100 * MiB)
})

test("a healthy follower of a small state gets no snapshot from bursts of writes", function* () {
  const { healthOfN3, link, seen, write } = yield* make(engine)
  // A burst of 20 MiB is much larger than the state, but the link can carry it within the pause of 700 ms.
  link.mibPerSecond = 30
  const burstAndPause = Effect.andThen(write(20, 1000), Effect.sleep(700))
  yield* Effect.repeat(burstAndPause, { times: 5 })
  assert.strictEqual(yield* healthOfN3, "Healthy")
  assert.strictEqual(seen.snapshots.size, 0)
  // n3 did fall so far behind that it needed compacted entries.
  assert.isAbove(seen.pages, 0)
})

test("a snapshot crosses a link of 4 Mbit/s only once", function* () {
  const { empty, healthOfN3, link, seen, start, stop } = yield* make(engine)
  // At this speed, the snapshot takes nine seconds. The leader must not take the delay for a loss, and send
  // parts again.
  link.mibPerSecond = 0.45
  seen.sentBytes = 0
  yield* stop("n3")
  yield* empty("n3")
  yield* start("n3")
  yield* Effect.sleep("15 seconds")
  assert.strictEqual(yield* healthOfN3, "Healthy")
  assert.closeTo(seen.sentBytes, stateBytes, MiB / 8)
})
