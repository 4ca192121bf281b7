/**
 * The idle signal of a node: once, a second after the last entry was applied, and not while it writes a
 * snapshot.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import * as IdleSnapshots from "../../../src/internal/raft/snapshots/IdleSnapshots.ts"
import { index } from "../../support/consensus/Harness.ts"

/** A controllable applier and snapshotter, and the times of the idle signal. */
const node = Effect.gen(function* () {
  const moved = yield* Latch.make()
  const signals: Array<number> = []
  let applied = LogIndex.zero
  let isBusy = false
  const appliedBeyond = (seen: LogIndex.LogIndex): Effect.Effect<RaftLog.RaftLog> =>
    Effect.suspend(() =>
      applied > seen
        ? Effect.succeed(RaftLog.empty())
        : Effect.flatMap(moved.await, () => appliedBeyond(seen))
    )
  yield* Effect.forkScoped(
    IdleSnapshots.run({
      applier: { appliedBeyond, appliedIndex: () => applied },
      snapshotter: { isBusy: () => isBusy },
      onIdle: () => void signals.push(applied)
    })
  )
  return {
    signals,
    apply: (to: number) =>
      Effect.suspend(() => {
        applied = index(to)
        return moved.release
      }),
    setBusy: (is: boolean) => {
      isBusy = is
    }
  }
})

it.effect("the idle signal is sent once, a second after the last entry", () =>
  Effect.gen(function* () {
    const { apply, signals } = yield* node
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual(signals, [])
    for (let to = 1; to <= 20; to++) {
      yield* apply(to)
      yield* TestClock.adjust("300 millis")
    }
    assert.deepStrictEqual(signals, [])
    yield* TestClock.adjust("60 seconds")
    assert.deepStrictEqual(signals, [20])
    yield* apply(21)
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(signals, [20, 21])
  })
)

it.effect("the idle signal is not sent before the current snapshot is written", () =>
  Effect.gen(function* () {
    const { apply, signals, setBusy } = yield* node
    setBusy(true)
    yield* apply(1)
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual(signals, [])
    setBusy(false)
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(signals, [1])
  })
)
