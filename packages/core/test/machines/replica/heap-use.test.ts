/**
 * Tests that memory which is not state, such as an application's cache, does not needlessly trigger the
 * memory quota (`HeapUse.ts`). At the quota, the leader raises an _alarm_, and commands fail unless they free
 * space.
 *
 * The heap is a fake with a limit of 1,000 bytes, whose use the test sets. The size of a state is counted
 * separately, in _units_ of one value or 64 characters. The default quota is 800 bytes while the states are
 * _small_ (up to 100,000 units together), and falls to 400 bytes as they become _large_ (200,000 units).
 */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { RaftConfig } from "../../../src/RaftConfig.ts"
import { Heap } from "../../../src/RaftNode.ts"
import * as HeapUse from "../../../src/internal/machines/replica/HeapUse.ts"
import * as Replica from "../../../src/internal/machines/replica/Replica.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const largeUnits = 200_000

const makeText = (units: number) => "x".repeat(64 * units)

/** `Touch` shows whether commands are accepted. `Resize` sets the size of the state, even during an alarm. */
class Text extends StateMachine.Service<Text>()("test/Text", {
  state: Schema.Struct({ text: Schema.String }),
  initial: { text: "" },
  commands: {
    Touch: { apply: (state) => ({ state }) },
    Resize: {
      freesSpace: true,
      payload: { units: Schema.Int },
      apply: (_, { units }) => ({ state: { text: makeText(units) } })
    }
  }
}) {}

/** The test sets `bytes`. The node takes each new value as the result of another garbage collection. */
const makeHeap = () => {
  const heap = {
    bytes: 0,
    limitBytes: 1000,
    usedBytes: (): number => heap.bytes,
    allocatedBytes: (): number => heap.bytes,
    requestCollection: Effect.void
  }
  return heap
}

/** Starts a single node on the fake heap. */
const start = Effect.fnUntraced(function* (config: RaftConfig) {
  const heap = makeHeap()
  const withHeap = Effect.provideService(Heap, heap)
  const cluster = yield* withHeap(RaftTest.make(Text, { config, size: 1 }))
  const text = cluster.client(Text)
  /**
   * Sets the use of the heap and the size of the state, and returns whether the node then accepts a command.
   */
  const acceptsAt = Effect.fnUntraced(function* (heapBytes: number, stateUnits: number = 1) {
    yield* text.Resize({ units: stateUnits })
    heap.bytes = heapBytes
    // A node measures its heap only after it has applied an entry.
    yield* Effect.result(text.Touch())
    yield* cluster.advance("500 millis")
    return yield* Effect.isSuccess(text.Touch())
  })
  return { acceptsAt, cluster, heap, withHeap }
})

it.effect(
  "when the application frees memory on an idle node, the reported use of the quota does not rise",
  () =>
    Effect.gen(function* () {
      const { acceptsAt, cluster, heap } = yield* start({})
      const readShare = Effect.map(
        cluster.node("n1").status,
        ({ machines }) => machines[0]!.usage!["memoryQuotaBytes"]!
      )
      // The state is small, so the default quota is 800 bytes.
      assert.isTrue(yield* acceptsAt(400))
      yield* cluster.advance("1 second")
      assert.strictEqual(yield* readShare, 0.5)

      // Below 300 bytes the node does not count the state, and assumes the lower quota of 400 bytes. But no
      // entry makes it measure the heap, so its last measurement is still 400 bytes.
      heap.bytes = 100
      yield* cluster.advance("1 second")
      assert.isAtMost(yield* readShare, 0.5)
    })
)

it.effect("with a small state, commands are accepted until the heap is 80 % full", () =>
  Effect.gen(function* () {
    const { acceptsAt } = yield* start({})
    assert.isTrue(yield* acceptsAt(799))
    assert.isFalse(yield* acceptsAt(800))
  })
)

it.effect("memoryQuotaBytes limits the whole heap, however small the state is", () =>
  Effect.gen(function* () {
    const { acceptsAt } = yield* start({ memoryQuotaBytes: 400 })
    assert.isFalse(yield* acceptsAt(400))
  })
)

it.effect(
  "in a half-full heap, commands fail once the state is large, and work again after it has shrunk",
  () =>
    Effect.gen(function* () {
      const { acceptsAt, cluster } = yield* start({})
      assert.isTrue(yield* acceptsAt(500))
      assert.isFalse(yield* acceptsAt(501, largeUnits))
      // The state is small again, but a large state is counted again only after 30 seconds.
      assert.isFalse(yield* acceptsAt(502))
      yield* cluster.advance("30 seconds")
      assert.isTrue(yield* acceptsAt(502))
    })
)

/** Full enough that the states are counted, but still below the quota for large states. */
const makeHeapBelowQuota = () => Object.assign(makeHeap(), { bytes: 399 })

it.effect("a state whose data is in its keys counts as large", () =>
  Effect.gen(function* () {
    const { defaultQuotaBytes, track } = HeapUse.of(makeHeapBelowQuota())
    const replica = Replica.make(Text.internals.machine)
    replica.view().change({ [makeText(largeUnits)]: true }, 1)
    // `track` includes the replica in the counts as long as it runs.
    yield* Effect.forkScoped(track(replica), { startImmediately: true })
    const nowMillis = 0
    assert.strictEqual(defaultQuotaBytes(nowMillis), 400)
  })
)

it.effect(
  "the states of all groups on a heap add up, and once large, are counted again only when the quota is reached",
  () =>
    Effect.gen(function* () {
      const heap = makeHeapBelowQuota()
      const { defaultQuotaBytes, track } = HeapUse.of(heap)
      // Each group adds 75,000 units. In between small and large, the quota is 400 * 200,000 / units.
      yield* Effect.scoped(
        Effect.gen(function* () {
          for (const expectedQuota of [800, 533, 400]) {
            const replica = Replica.make(Text.internals.machine)
            replica.view().change(makeText(75_000), 1)
            yield* Effect.forkScoped(track(replica), { startImmediately: true })
            assert.strictEqual(HeapUse.of(heap).defaultQuotaBytes(0), expectedQuota)
          }
        })
      )

      // The groups are gone, and a minute later their count is out of date. It is still used while the heap
      // is below the quota.
      const laterMillis = 60_000
      assert.strictEqual(defaultQuotaBytes(laterMillis), 400)
      heap.bytes = 400
      assert.strictEqual(defaultQuotaBytes(laterMillis), 800)
    })
)

it.effect(
  "the copy on which the leader tries an upgrade raises no alarm; real growth does, and pauses further tries",
  () =>
    Effect.gen(function* () {
      const { acceptsAt, cluster, heap, withHeap } = yield* start({ memoryQuotaBytes: 400 })
      let attempts = 0
      class Broken extends StateMachine.Service<Broken>()("test/Text", {
        previous: Text,
        state: Schema.Struct({ text: Schema.String, title: Schema.String }),
        migrate: ({ text }) => {
          // The initial state migrates without an error.
          if (text === "") return { text, title: "" }
          attempts += 1
          // The copy doubles the heap. The size differs each time, as it would after a new collection.
          heap.bytes = 600 + attempts
          throw new Error("a faulty migration")
        }
      }) {}

      // The leader tries the upgrade once a minute. The heap exceeds the quota, but only because of the copy.
      assert.isTrue(yield* acceptsAt(300))
      yield* cluster.expectFailure("a faulty migration")
      yield* withHeap(cluster.deploy("n1", Broken))
      yield* cluster.advance("70 seconds")
      assert.strictEqual(attempts, 2)
      assert.isTrue(yield* acceptsAt(heap.bytes))

      // After the next collection, the heap reaches the quota without a copy. No further attempt is made.
      assert.isFalse(yield* acceptsAt(400))
      yield* cluster.advance("60 seconds")
      assert.strictEqual(attempts, 2)

      // Below the quota, the attempts resume.
      assert.isTrue(yield* acceptsAt(300))
      yield* cluster.advance("60 seconds")
      assert.strictEqual(attempts, 3)
    })
)
