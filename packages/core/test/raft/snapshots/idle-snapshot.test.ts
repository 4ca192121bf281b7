/**
 * Tests when `IdleSnapshots` gives its _idle signal_, the call of `onIdle` that makes a node consider a
 * snapshot because writes have stopped. The applier and the snapshotter are fakes, and the clock is a
 * `TestClock`.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import * as IdleSnapshots from "../../../src/internal/raft/snapshots/IdleSnapshots.ts"
import { index } from "../../support/consensus/Harness.ts"

/**
 * Runs `IdleSnapshots`. `applyUpTo` moves the applied index, and `setBusy` says whether a snapshot is being
 * written. `signals` gets the applied index at the time of each idle signal.
 */
const startNode = Effect.gen(function* () {
  const hasApplied = yield* Latch.make()
  const signals: Array<number> = []
  let applied = LogIndex.zero
  let isBusy = false
  const appliedBeyond = (seen: LogIndex.LogIndex): Effect.Effect<RaftLog.RaftLog> =>
    Effect.suspend(() =>
      applied > seen
        ? Effect.succeed(RaftLog.empty())
        : Effect.flatMap(hasApplied.await, () => appliedBeyond(seen))
    )
  yield* Effect.forkScoped(
    IdleSnapshots.run({
      applier: { appliedBeyond, appliedIndex: () => applied },
      snapshotter: { isBusy: () => isBusy },
      onIdle: () => {
        signals.push(applied)
      }
    })
  )
  return {
    signals,
    applyUpTo: (to: number) =>
      Effect.suspend(() => {
        applied = index(to)
        return hasApplied.release
      }),
    setBusy: (value: boolean) => {
      isBusy = value
    }
  }
})

it.effect("the idle signal is sent once, a second after the last entry", () =>
  Effect.gen(function* () {
    const { applyUpTo, signals } = yield* startNode
    // A node that has applied nothing gives no signal.
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual(signals, [])

    // Neither does one whose entries are less than a second apart.
    for (let to = 1; to <= 20; to++) {
      yield* applyUpTo(to)
      yield* TestClock.adjust("300 millis")
    }
    assert.deepStrictEqual(signals, [])

    // When the entries stop, there is one signal, however long the silence lasts.
    yield* TestClock.adjust("60 seconds")
    assert.deepStrictEqual(signals, [20])

    // Another entry leads to another signal.
    yield* applyUpTo(21)
    yield* TestClock.adjust("999 millis")
    assert.deepStrictEqual(signals, [20])
    yield* TestClock.adjust("1 milli")
    assert.deepStrictEqual(signals, [20, 21])
  })
)

it.effect("the idle signal waits until the snapshot in progress has been written", () =>
  Effect.gen(function* () {
    const { applyUpTo, signals, setBusy } = yield* startNode
    setBusy(true)
    yield* applyUpTo(1)
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual(signals, [])
    setBusy(false)
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(signals, [1])
  })
)
