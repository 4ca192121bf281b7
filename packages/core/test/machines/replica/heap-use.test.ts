/** The memory quota beside memory that isn't state, with a heap of 1,000 bytes whose use the test sets. */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { RaftConfig } from "../../../src/RaftConfig.ts"
import { Heap } from "../../../src/RaftNode.ts"
import * as HeapUse from "../../../src/internal/machines/replica/HeapUse.ts"
import * as Replica from "../../../src/internal/machines/replica/Replica.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const makeText = (units: number) => "x".repeat(64 * units)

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

const start = Effect.fnUntraced(function* (config: RaftConfig) {
  const heap = makeHeap()
  const withHeap = Effect.provideService(Heap, heap)
  const cluster = yield* withHeap(RaftTest.make(Text, { config, size: 1 }))
  const text = cluster.client(Text)
  const acceptsAt = Effect.fnUntraced(function* (bytes: number, units: number = 1) {
    yield* text.Resize({ units })
    heap.bytes = bytes
    // A node measures after an entry.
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
      // The state is small, so the default quota rises from 400 to 800 bytes.
      assert.isTrue(yield* acceptsAt(400))
      yield* cluster.advance("1 second")
      assert.strictEqual(yield* readShare, 0.5)

      // The default quota is 400 bytes again, but no entry makes the node measure its heap.
      heap.bytes = 100
      yield* cluster.advance("1 second")
      assert.isAtMost(yield* readShare, 0.5)
    })
)

it.effect("a small state works until the heap is 80 % full", () =>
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

it.effect("a state that grows beside a cache is stopped, and works again after a delete", () =>
  Effect.gen(function* () {
    const { acceptsAt, cluster } = yield* start({})
    assert.isTrue(yield* acceptsAt(500))
    assert.isFalse(yield* acceptsAt(501, 200_000))
    assert.isFalse(yield* acceptsAt(502))
    yield* cluster.advance("30 seconds")
    assert.isTrue(yield* acceptsAt(502))
  })
)

it.effect("a state whose data is in its keys is not small", () =>
  Effect.gen(function* () {
    const { defaultQuotaBytes, track } = HeapUse.of(Object.assign(makeHeap(), { bytes: 399 }))
    const replica = Replica.make(Text.internals.machine)
    replica.view().change({ [makeText(200_000)]: true }, 1)
    yield* Effect.forkScoped(track(replica), { startImmediately: true })
    assert.strictEqual(defaultQuotaBytes(0), 400)
  })
)

it.effect("the states of all groups add up, and large ones are counted again only over the quota", () =>
  Effect.gen(function* () {
    const heap = Object.assign(makeHeap(), { bytes: 399 })
    const { defaultQuotaBytes, track } = HeapUse.of(heap)
    yield* Effect.scoped(
      Effect.gen(function* () {
        for (const expected of [800, 533, 400]) {
          const replica = Replica.make(Text.internals.machine)
          replica.view().change(makeText(75_000), 1)
          yield* Effect.forkScoped(track(replica), { startImmediately: true })
          assert.strictEqual(HeapUse.of(heap).defaultQuotaBytes(0), expected)
        }
      })
    )
    assert.strictEqual(defaultQuotaBytes(60_000), 400)
    heap.bytes = 400
    assert.strictEqual(defaultQuotaBytes(60_000), 800)
  })
)

it.effect(
  "the copy for a failing upgrade raises no alarm, but later growth does, and pauses the retries",
  () =>
    Effect.gen(function* () {
      const { acceptsAt, cluster, heap, withHeap } = yield* start({ memoryQuotaBytes: 400 })
      let attempts = 0
      class Broken extends StateMachine.Service<Broken>()("test/Text", {
        previous: Text,
        state: Schema.Struct({ text: Schema.String, title: Schema.String }),
        migrate: ({ text }) => {
          if (text === "") return { text, title: "" }
          heap.bytes = 600 + ++attempts
          throw new Error("a faulty migration")
        }
      }) {}
      assert.isTrue(yield* acceptsAt(300))
      yield* cluster.expectFailure("a faulty migration")
      yield* withHeap(cluster.deploy("n1", Broken))
      yield* cluster.advance("70 seconds")
      assert.strictEqual(attempts, 2)
      assert.isTrue(yield* acceptsAt(heap.bytes))
      assert.isFalse(yield* acceptsAt(400))
      yield* cluster.advance("60 seconds")
      assert.strictEqual(attempts, 2)
      assert.isTrue(yield* acceptsAt(300))
      yield* cluster.advance("60 seconds")
      assert.strictEqual(attempts, 3)
    })
)
