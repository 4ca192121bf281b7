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
import { assert, describe, it } from "@effect/vitest"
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

interface MemoryUse {
  readonly heapBytes: number
  /** By default, the state is tiny. */
  readonly stateUnits?: number
}

/** Starts a single node on the fake heap. */
const start = Effect.fnUntraced(function* (config: RaftConfig) {
  const heap = makeHeap()
  const withHeap = Effect.provideService(Heap, heap)
  const cluster = yield* withHeap(RaftTest.make(Text, { config, size: 1 }))
  const text = cluster.client(Text)
  /** Sets the use of the heap and the size of the state, and waits until the node has measured them. */
  const setUse = Effect.fnUntraced(function* ({ heapBytes, stateUnits = 1 }: MemoryUse) {
    yield* text.Resize({ units: stateUnits })
    heap.bytes = heapBytes
    // A node measures its heap only after it has applied an entry.
    yield* Effect.result(text.Touch())
    yield* cluster.advance("500 millis")
  })
  const acceptsCommand = () => Effect.isSuccess(text.Touch())
  return { acceptsCommand, cluster, heap, setUse, withHeap }
})

describe("the quota of a node", () => {
  it.effect("with a small state, commands are accepted until the heap is 80 % full", () =>
    Effect.gen(function* () {
      const { acceptsCommand, setUse } = yield* start({})
      yield* setUse({ heapBytes: 799 })
      assert.isTrue(yield* acceptsCommand())
      yield* setUse({ heapBytes: 800 })
      assert.isFalse(yield* acceptsCommand())
    })
  )

  it.effect("memoryQuotaBytes limits the whole heap, however small the state is", () =>
    Effect.gen(function* () {
      const { acceptsCommand, setUse } = yield* start({ memoryQuotaBytes: 400 })
      yield* setUse({ heapBytes: 400 })
      assert.isFalse(yield* acceptsCommand())
    })
  )

  it.effect(
    "in a half-full heap, commands fail once the state is large, and work again after it has shrunk",
    () =>
      Effect.gen(function* () {
        const { acceptsCommand, cluster, setUse } = yield* start({})
        // The heap grows by a byte at each step, because only a new size makes the node count a small state
        // again.
        yield* setUse({ heapBytes: 500 })
        assert.isTrue(yield* acceptsCommand())
        yield* setUse({ heapBytes: 501, stateUnits: largeUnits })
        assert.isFalse(yield* acceptsCommand())

        // The state is small again, but a large state is counted again only after 30 seconds.
        yield* setUse({ heapBytes: 502 })
        assert.isFalse(yield* acceptsCommand())
        yield* cluster.advance("30 seconds")
        yield* setUse({ heapBytes: 502 })
        assert.isTrue(yield* acceptsCommand())
      })
  )

  it.effect(
    "when the application frees memory on an idle node, the reported use of the quota does not rise",
    () =>
      Effect.gen(function* () {
        const { acceptsCommand, cluster, heap, setUse } = yield* start({})
        const readShare = Effect.map(
          cluster.node("n1").status,
          ({ machines }) => machines[0]!.usage!["memoryQuotaBytes"]!
        )
        // The state is small, so the default quota is 800 bytes.
        yield* setUse({ heapBytes: 400 })
        assert.isTrue(yield* acceptsCommand())
        yield* cluster.advance("1 second")
        assert.strictEqual(yield* readShare, 0.5)

        // Below 300 bytes the node does not count the state, and assumes the lower quota of 400 bytes. But no
        // entry makes it measure the heap, so its last measurement is still 400 bytes.
        heap.bytes = 100
        yield* cluster.advance("1 second")
        assert.isAtMost(yield* readShare, 0.5)
      })
  )

  it.effect(
    "the copy on which the leader tries an upgrade raises no alarm; real growth does, and pauses further tries",
    () =>
      Effect.gen(function* () {
        const { acceptsCommand, cluster, heap, withHeap, setUse } = yield* start({ memoryQuotaBytes: 400 })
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

        // The leader tries the upgrade once a minute. The heap exceeds the quota, but only because of the
        // copy.
        yield* setUse({ heapBytes: 300 })
        assert.isTrue(yield* acceptsCommand())
        yield* cluster.expectFailure("a faulty migration")
        yield* withHeap(cluster.deploy("n1", Broken))
        yield* cluster.advance("70 seconds")
        assert.strictEqual(attempts, 2)
        yield* setUse({ heapBytes: heap.bytes })
        assert.isTrue(yield* acceptsCommand())

        // After the next collection, the heap reaches the quota without a copy. No further attempt is made.
        yield* setUse({ heapBytes: 400 })
        assert.isFalse(yield* acceptsCommand())
        yield* cluster.advance("60 seconds")
        assert.strictEqual(attempts, 2)

        // Below the quota, the attempts resume.
        yield* setUse({ heapBytes: 300 })
        assert.isTrue(yield* acceptsCommand())
        yield* cluster.advance("60 seconds")
        assert.strictEqual(attempts, 3)
      })
  )
})

describe("the count of the states", () => {
  /** Full enough that the states are counted, but still below the quota for large states. */
  const makeHeapBelowQuota = () => Object.assign(makeHeap(), { bytes: 399 })

  /** Makes a replica with this state, which is included in the counts of `heap` until the scope closes. */
  const addReplica = Effect.fnUntraced(function* (heap: Heap["Service"], state: unknown) {
    const replica = Replica.make(Text.internals.machine)
    const logIndex = 1
    replica.view().change(state, logIndex)
    yield* Effect.forkScoped(HeapUse.of(heap).track(replica), { startImmediately: true })
  })

  const defaultQuotaOf = (heap: Heap["Service"], { nowMillis } = { nowMillis: 0 }) =>
    HeapUse.of(heap).defaultQuotaBytes(nowMillis)

  it.effect("a state whose data is in its keys counts as large", () =>
    Effect.gen(function* () {
      const heap = makeHeapBelowQuota()
      yield* addReplica(heap, { [makeText(largeUnits)]: true })
      assert.strictEqual(defaultQuotaOf(heap), 400)
    })
  )

  it.effect(
    "the states of all groups on a heap add up, and once large, are counted again only when the quota is reached",
    () =>
      Effect.gen(function* () {
        const heap = makeHeapBelowQuota()
        // Each group adds 75,000 units. In between small and large, the quota is 400 * 200,000 / units.
        yield* Effect.scoped(
          Effect.gen(function* () {
            for (const expectedQuota of [800, 533, 400]) {
              yield* addReplica(heap, makeText(75_000))
              assert.strictEqual(defaultQuotaOf(heap), expectedQuota)
            }
          })
        )

        // The groups are gone, and a minute later their count is out of date. It is still used while the heap
        // is below the quota.
        const minuteLater = { nowMillis: 60_000 }
        assert.strictEqual(defaultQuotaOf(heap, minuteLater), 400)
        heap.bytes = 400
        assert.strictEqual(defaultQuotaOf(heap, minuteLater), 800)
      })
  )
})
