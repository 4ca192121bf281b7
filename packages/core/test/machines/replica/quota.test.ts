/**
 * Tests the memory quota of in-memory state machines. When the leader's heap reaches the quota, it raises an
 * _alarm_ through the log. Commands then fail unless they have `freesSpace`, until the leader clears the
 * alarm.
 *
 * The tests run three real nodes on virtual time. They share a fake heap, whose use the test sets.
 */
import { RaftTest } from "@effect-raft/testing"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { RaftConfig } from "../../../src/RaftConfig.ts"
import type { RaftError } from "../../../src/RaftError.ts"
import { Heap } from "../../../src/RaftNode.ts"
import * as Signature from "../../../src/internal/machines/model/Signature.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const heapLimitBytes = 1000
/**
 * The default is 40 % of the heap's limit if the states are large, and `Unbounded` always counts as large.
 */
const defaultQuotaBytes = 400

/** Its state is the number of notes. */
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
    /** Schedules itself twice, so its timers would multiply forever. */
    Double: {
      apply: (state, _, meta) => {
        for (const after of ["30 seconds", "31 seconds"] as const) meta.schedule("Double", {}, { after })
        return { state }
      }
    },
    Clear: { freesSpace: true, apply: () => ({ state: 0 }) }
  }
}) {}

/** A state machine with a mutable state, whose command `Touch` does nothing. */
const defineStructure = ({ hasOwnQuota }: { readonly hasOwnQuota: boolean }) => ({
  state: {
    hasOwnQuota,
    snapshot: () => [],
    restore: () => ({ add: () => {}, finish: () => ({}) })
  } satisfies StateMachine.Structure<object>,
  initial: () => ({}),
  commands: { Touch: { apply: (state: object) => ({ state }) } }
})
/** The memory quota applies to it. */
class Unbounded extends StateMachine.Service<Unbounded>()(
  "test/Unbounded",
  defineStructure({ hasOwnQuota: false })
) {}
/** It claims to limit its own size, so the memory quota does not apply to it. */
class Bounded extends StateMachine.Service<Bounded>()(
  "test/Bounded",
  defineStructure({ hasOwnQuota: true })
) {}

/** Starts the cluster. A node has the fake heap only if it is started or restarted inside `withHeap`. */
const start = Effect.fnUntraced(function* (config: RaftConfig) {
  const heap = {
    usedBytes: 0,
    /** Counts as used until the node requests a garbage collection. */
    garbageBytes: 0,
    /** Allocated since the last collection, so only the upper bound `allocatedBytes` includes it. */
    unmeasuredBytes: 0
  }
  const withHeap = Effect.provideService(Heap, {
    limitBytes: heapLimitBytes,
    usedBytes: () => heap.usedBytes + heap.garbageBytes,
    allocatedBytes: () => heap.usedBytes + heap.garbageBytes + heap.unmeasuredBytes,
    requestCollection: Effect.sync(() => {
      heap.garbageBytes = 0
    })
  })
  const cluster = yield* withHeap(RaftTest.make([Notes, Unbounded, Bounded], { config }))
  const notes = cluster.client(Notes)
  /** Adds one note, which must succeed, and then lets the nodes find that the heap has this size. */
  const addNoteAndGrowTo = Effect.fnUntraced(function* (bytes: number) {
    yield* cluster.advance("1 second")
    yield* notes.Add()
    heap.usedBytes = bytes
    // A node measures its heap only after it has applied an entry.
    yield* cluster.client(Bounded).Touch()
    yield* cluster.advance("1 second")
  })
  return { addNoteAndGrowTo, cluster, heap, notes, withHeap }
})

/** Asserts that the call fails because of the memory quota, without any effect. */
const assertRejected = (call: Effect.Effect<void, RaftError>) =>
  Effect.map(Effect.flip(call), (error) =>
    assert.nestedInclude(error, {
      outcome: "none",
      "reason._tag": "QuotaExceeded",
      "reason.resource": "memory"
    })
  )

describe("reaching the quota", () => {
  it.effect(
    "three nodes log three warnings near the quota, and at the quota only a state machine with its own quota accepts commands",
    () => {
      const logs = LogCapture.make()
      return Effect.gen(function* () {
        const { addNoteAndGrowTo, cluster } = yield* start({ memoryQuotaBytes: 100 })

        // Each of the three nodes warns at 80 %, and not again at 90 %. Commands still work.
        yield* addNoteAndGrowTo(80)
        yield* addNoteAndGrowTo(90)
        const warnings = logs.lines.filter((line) => line.includes("memoryQuotaBytes"))
        assert.lengthOf(warnings, 3)
        assert.strictEqual((yield* cluster.node("n1").status).machines[0]!.usage?.["memoryQuotaBytes"], 0.9)
        yield* cluster.client(Unbounded).Touch()

        // The quota is reached.
        yield* addNoteAndGrowTo(100)
        assert.include(logs.lines.join(), "has reached its quota (memoryQuotaBytes) on the leader")
        yield* assertRejected(cluster.client(Unbounded).Touch())
        yield* cluster.client(Bounded).Touch()
      }).pipe(Effect.provide(logs.layer))
    }
  )

  if (includesSlow)
    it.effect(
      "over the quota, commands fail even after a restart, while reads, timers and deletes still work",
      () =>
        Effect.gen(function* () {
          const { addNoteAndGrowTo, cluster, heap, notes, withHeap } = yield* start({
            snapshotEveryEntries: 2
          })

          // Schedule a timer, and reach the quota with two notes.
          yield* notes.AddLater()
          yield* addNoteAndGrowTo(defaultQuotaBytes - 1)
          yield* addNoteAndGrowTo(defaultQuotaBytes)
          yield* assertRejected(notes.Add())

          // The alarm survives a restart of all nodes, and the state can still be read.
          for (const nodeId of cluster.nodeIds) yield* withHeap(cluster.restart(nodeId))
          for (const nodeId of cluster.nodeIds) yield* assertRejected(cluster.at(Notes, nodeId).Add())
          assert.strictEqual(yield* notes.state(), 2)
          assert.isTrue((yield* cluster.node("n1").status).machines[0]!.isOverQuota)

          // The timer adds a third note in spite of the alarm.
          yield* cluster.advance("30 seconds")
          assert.strictEqual(yield* notes.state(), 3)

          // A delete is accepted, and turns the notes into garbage.
          yield* notes.Clear()
          yield* cluster.advance("1 second")
          // The node must request a collection and clear the alarm without waiting for another entry.
          Object.assign(heap, { usedBytes: 0, garbageBytes: defaultQuotaBytes })
          yield* cluster.advance("1 second")
          yield* notes.Add()
          assert.strictEqual(yield* notes.state(), 1)
        })
    )

  if (includesSlow)
    it.effect("over the quota, a timer that schedules two more timers fails", () =>
      Effect.gen(function* () {
        const { addNoteAndGrowTo, cluster, notes } = yield* start({})
        yield* cluster.expectFailure("a timer may schedule only one more")
        yield* notes.Double()
        yield* addNoteAndGrowTo(defaultQuotaBytes)
        yield* cluster.advance("35 seconds")
        // Both timers of the first `Double` have become due.
        const items = yield* cluster.node("n1").scheduled({ state: "Failed" })
        assert.lengthOf(items, 2)
        assert.include(items[0]!.lastError, "over its quota")
      })
    )
})

describe("the alarm after a restart", () => {
  it.effect(
    "after a restart, the leader keeps the alarm until even the upper bound of its heap is below the quota",
    () =>
      Effect.gen(function* () {
        const { addNoteAndGrowTo, cluster, heap, notes, withHeap } = yield* start({})
        yield* addNoteAndGrowTo(defaultQuotaBytes)

        // In a new process, the last garbage collection may date from before the state was loaded.
        Object.assign(heap, { usedBytes: 0, unmeasuredBytes: defaultQuotaBytes })
        for (const nodeId of cluster.nodeIds) yield* withHeap(cluster.restart(nodeId))
        yield* cluster.advance("5 seconds")
        yield* assertRejected(notes.Add())

        yield* cluster.advance("1 second")
        heap.unmeasuredBytes = 0
        yield* cluster.advance("1 second")
        yield* notes.Add()
      })
  )

  it.effect("nodes that cannot measure their heap clear the alarm that they find in their data", () =>
    Effect.gen(function* () {
      const { addNoteAndGrowTo, cluster, notes } = yield* start({})
      yield* addNoteAndGrowTo(defaultQuotaBytes)
      yield* assertRejected(notes.Add())
      // Without `withHeap`, the nodes have no `Heap` service.
      for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
      yield* cluster.advance("5 seconds")
      yield* notes.Add()
    })
  )
})

// A signature describes a version's definition, so that a node notices when it was edited without a new
// version.
it("changing freesSpace changes the signature, because a replay of the log depends on that flag", () => {
  const signatureWith = ({ freesSpace }: { readonly freesSpace: boolean }) => {
    class Edited extends StateMachine.Service<Edited>()("test/Edited", {
      state: Schema.Int,
      initial: 0,
      commands: { Clear: { freesSpace, apply: () => ({ state: 0 }) } }
    }) {}
    return Edited.internals.machine.signatures()[0]!
  }
  const before = signatureWith({ freesSpace: false })
  const after = signatureWith({ freesSpace: true })
  assert.strictEqual(Signature.difference(before, after)?.path, "commands.Clear.freesSpace")
})
