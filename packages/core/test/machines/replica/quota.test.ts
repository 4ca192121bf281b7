/** The quota of states in memory, with a heap whose size the test sets. */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import type { RaftConfig } from "../../../src/RaftConfig.ts"
import type { RaftError } from "../../../src/RaftError.ts"
import { Heap } from "../../../src/RaftNode.ts"
import * as Signature from "../../../src/internal/machines/model/Signature.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: { apply: (count) => ({ state: count + 1 }) },
    AddLater: {
      apply: (state, _, meta) => {
        meta.schedule("Add", {}, { after: "30 seconds" })
        return { state }
      }
    },
    Double: {
      apply: (state, _, meta) => {
        for (const after of ["30 seconds", "31 seconds"] as const) meta.schedule("Double", {}, { after })
        return { state }
      }
    },
    Clear: { freesSpace: true, apply: () => ({ state: 0 }) }
  }
}) {}

const defineStructure = (hasOwnQuota: boolean) => ({
  state: {
    hasOwnQuota,
    snapshot: () => [],
    restore: () => ({ add: () => {}, finish: () => ({}) })
  } satisfies StateMachine.Structure<object>,
  initial: () => ({}),
  commands: { Touch: { apply: (state: object) => ({ state }) } }
})
class Unbounded extends StateMachine.Service<Unbounded>()("test/Unbounded", defineStructure(false)) {}
class Bounded extends StateMachine.Service<Bounded>()("test/Bounded", defineStructure(true)) {}

const start = Effect.fnUntraced(function* (config: RaftConfig) {
  const heap = { usedBytes: 0, garbageBytes: 0, unmeasuredBytes: 0 }
  const withHeap = Effect.provideService(Heap, {
    limitBytes: 1000,
    usedBytes: () => heap.usedBytes + heap.garbageBytes,
    allocatedBytes: () => heap.usedBytes + heap.garbageBytes + heap.unmeasuredBytes,
    requestCollection: Effect.sync(() => void (heap.garbageBytes = 0))
  })
  const cluster = yield* withHeap(RaftTest.make([Notes, Unbounded, Bounded], { config }))
  const notes = cluster.client(Notes)
  const growTo = Effect.fnUntraced(function* (bytes: number) {
    yield* cluster.advance("1 second")
    yield* notes.Add()
    heap.usedBytes = bytes
    // A node measures after an entry.
    yield* cluster.client(Bounded).Touch()
    yield* cluster.advance("1 second")
  })
  return { cluster, growTo, heap, notes, withHeap }
})

const assertRejected = (call: Effect.Effect<void, RaftError>) =>
  Effect.map(Effect.flip(call), (error) =>
    assert.nestedInclude(error, {
      outcome: "none",
      "reason._tag": "QuotaExceeded",
      "reason.resource": "memory"
    })
  )

if (includesSlow)
  it.effect("over the quota, commands fail also after a restart, while reads, timers and deletes go on", () =>
    Effect.gen(function* () {
      const { cluster, growTo, heap, notes, withHeap } = yield* start({ snapshotEveryEntries: 2 })
      yield* notes.AddLater()
      yield* growTo(399)
      yield* growTo(400)
      yield* assertRejected(notes.Add())
      for (const nodeId of cluster.nodeIds) yield* withHeap(cluster.restart(nodeId))
      for (const nodeId of cluster.nodeIds) yield* assertRejected(cluster.at(Notes, nodeId).Add())
      assert.strictEqual(yield* notes.state(), 2)
      assert.isTrue((yield* cluster.node("n1").status).machines[0]!.isOverQuota)
      yield* cluster.advance("30 seconds")
      assert.strictEqual(yield* notes.state(), 3)

      yield* notes.Clear()
      yield* cluster.advance("1 second")
      // No further entry is needed for the node to collect, and to end the alarm.
      Object.assign(heap, { usedBytes: 0, garbageBytes: 400 })
      yield* cluster.advance("1 second")
      yield* notes.Add()
      assert.strictEqual(yield* notes.state(), 1)
    })
  )

if (includesSlow)
  it.effect("over the quota, a timer that would multiply is failed", () =>
    Effect.gen(function* () {
      const { cluster, growTo, notes } = yield* start({})
      yield* cluster.expectFailure("a timer may schedule only one more")
      yield* notes.Double()
      yield* growTo(400)
      yield* cluster.advance("35 seconds")
      const items = yield* cluster.node("n1").scheduled({ state: "Failed" })
      assert.lengthOf(items, 2)
      assert.include(items[0]!.lastError, "over its quota")
    })
  )

it.effect("a leader that has not yet measured its state keeps the alarm until there is space", () =>
  Effect.gen(function* () {
    const { cluster, growTo, heap, notes, withHeap } = yield* start({})
    yield* growTo(400)
    Object.assign(heap, { usedBytes: 0, unmeasuredBytes: 400 })
    for (const nodeId of cluster.nodeIds) yield* withHeap(cluster.restart(nodeId))
    yield* cluster.advance("5 seconds")
    yield* assertRejected(notes.Add())
    yield* cluster.advance("1 second")
    heap.unmeasuredBytes = 0
    yield* cluster.advance("1 second")
    yield* notes.Add()
  })
)

it("freesSpace is part of the signature, because a replay depends on it", () => {
  const [before, after] = [false, true].map((freesSpace) => {
    class Edited extends StateMachine.Service<Edited>()("test/Edited", {
      state: Schema.Int,
      initial: 0,
      commands: { Clear: { freesSpace, apply: () => ({ state: 0 }) } }
    }) {}
    return Edited.internals.machine.signatures()[0]!
  })
  assert.strictEqual(Signature.difference(before!, after!)?.path, "commands.Clear.freesSpace")
})

it.effect("nodes that cannot measure their heap clear the alarm that they find in their data", () =>
  Effect.gen(function* () {
    const { cluster, growTo, notes } = yield* start({})
    yield* growTo(400)
    yield* assertRejected(notes.Add())
    for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
    yield* cluster.advance("5 seconds")
    yield* notes.Add()
  })
)

it.effect(
  "each node warns once, and then the alarm stops all machines that have no quota of their own",
  () => {
    const lines: Array<string> = []
    return Effect.gen(function* () {
      const { cluster, growTo } = yield* start({ memoryQuotaBytes: 100 })
      yield* growTo(80)
      yield* growTo(90)
      assert.lengthOf(
        lines.filter((line) => line.includes("memoryQuotaBytes")),
        3
      )
      assert.strictEqual((yield* cluster.node("n1").status).machines[0]!.usage?.["memoryQuotaBytes"], 0.9)
      yield* cluster.client(Unbounded).Touch()
      yield* growTo(100)
      assert.include(lines.join(), "has reached its quota (memoryQuotaBytes) on the leader")
      yield* assertRejected(cluster.client(Unbounded).Touch())
      yield* cluster.client(Bounded).Touch()
    }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])))
  }
)
