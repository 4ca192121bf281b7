/**
 * Tests that a node protects the last copy of an acknowledged write (`consensus/Contradiction`).
 *
 * Raft assumes that no voter forgets its log. Here one voter's volume is rolled back, and that voter helps to
 * elect a leader that lacks a committed write. The previous leader still has the write. It must notice that
 * the new leader _contradicts_ it, tell the operator, and not let a snapshot replace its data.
 *
 * The nodes are real, and run on virtual time with a network and disks in memory. They are composed by hand,
 * because a `TestCluster` would fail the test as soon as a committed entry is lost.
 */
import { describeHealth } from "@effect-raft/core/unstable"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as RaftMetrics from "../../../src/internal/raft/trace/RaftMetrics.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import { RaftStorage } from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const members = { n1: "memory:n1", n2: "memory:n2", n3: "memory:n3" }
/** The nodes take a snapshot every 20 entries, and keep almost no log behind it. */
const config = {
  snapshotEveryEntries: 20,
  snapshotTrailingEntries: 2,
  consistencyCheckInterval: "1 second"
} as const
/** The key under which the disk holds a node's store. */
const ownerOf = (nodeId: string) => ({ clusterName: "effect-raft", groupId: "default", nodeId })

/** Runs `effect` while 4 s of virtual time pass, which is enough for an election or for a stop. */
const whileTimePasses = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.flatMap(Effect.forkChild(effect), (fiber) =>
    Effect.andThen(TestClock.adjust("4 seconds"), Fiber.join(fiber))
  )

const makeCluster = Effect.gen(function* () {
  const disk = MemoryDisk.make()
  const ports = Context.add(yield* Layer.build(RaftTransport.layerMemory), RaftStorage, disk.storage)
  /** Starts a node on its volume. The nodes prefer n1 as their leader. */
  const start = Effect.fnUntraced(function* (nodeId: string) {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const layer = StateMachine.layer(Journal, { nodeId, members, config, preferredLeader: "n1" })
    const context = yield* Effect.provideContext(Layer.buildWithScope(Layer.fresh(layer), scope), ports)
    const node = Context.get(context, RaftNode)
    return {
      node,
      append: (text: string) => Context.get(context, Journal).Append({ text }),
      /** The texts that this node has applied. Reading them needs no leader. */
      texts: Context.get(context, Journal.Node).read((texts) => texts, { consistency: "stale" }),
      stop: whileTimePasses(Scope.close(scope, Exit.void))
    }
  })
  /** Copies a node's volume, and returns the effect that rolls the volume back to that copy. */
  const copyVolume = Effect.fnUntraced(function* (nodeId: string) {
    const { blocks, hardState, identity } = yield* disk.durable(ownerOf(nodeId))
    return Effect.gen(function* () {
      yield* disk.wipe(ownerOf(nodeId))
      const store = yield* disk.storage.open(ownerOf(nodeId))
      yield* store.saveIdentity(identity!)
      yield* store.write({ blocks, hardState })
    }).pipe(Effect.scoped)
  })
  return { disk, start, copyVolume }
})

it.effect(
  "a node keeps a committed write that the new leader lacks, even after a restart and when offered a snapshot",
  () =>
    onVirtualTime(
      "rolled back",
      Effect.gen(function* () {
        const { copyVolume, disk, start } = yield* makeCluster
        let n1 = yield* start("n1")
        let n2 = yield* start("n2")
        const n3 = yield* start("n3")
        yield* whileTimePasses(n1.append("early"))
        const rollBackN3 = yield* copyVolume("n3")

        // While n2 is down, n1 and n3 commit two writes.
        yield* n2.stop
        yield* whileTimePasses(Effect.andThen(n1.append("lost"), n1.append("lost too")))

        // n3 is rolled back. It elects a leader with n2, and they commit another write in place of those two.
        yield* n3.stop
        yield* n1.stop
        yield* rollBackN3
        n2 = yield* start("n2")
        yield* start("n3")
        yield* whileTimePasses(n2.append("other"))

        /** Checks that n1 keeps running with its data, is not ready, and reports the contradiction. */
        const expectN1Contradicted = Effect.gen(function* () {
          yield* TestClock.adjust("5 seconds")
          const { health, role } = yield* n1.node.status
          assert.strictEqual(health.state, "Contradicted")
          assert.notStrictEqual(role, "Shutdown")
          assert.include(describeHealth(health), "Copy its directory")
          assert.isFalse(yield* whileTimePasses(Effect.isSuccess(n1.node.ready)))
          assert.includeMembers([...(yield* n1.texts)], ["early", "lost"])
          const { reason } = yield* whileTimePasses(Effect.flip(n1.node.takeSnapshot))
          assert.deepInclude<object>(reason, { _tag: "SnapshotFailed", kind: "Contradicted" })
          assert.isUndefined((yield* disk.durable(ownerOf("n1"))).snapshot)
          const gauge = Metric.withAttributes(RaftMetrics.contradicted, { node: "n1", group: "default" })
          assert.strictEqual((yield* Metric.value(gauge)).value, 1)
        })

        // n1 returns, and sees from the leader's entries that they contradict its own.
        n1 = yield* start("n1")
        yield* expectN1Contradicted

        // While n1 is down again, the others compact their logs. The leader can then only send a snapshot, so
        // n1 must remember the contradiction from before its restart.
        yield* n1.stop
        yield* whileTimePasses(Effect.repeat(n2.append("more"), { times: 60 }))
        assert.isAbove((yield* disk.durable(ownerOf("n2"))).base.index, 20)
        n1 = yield* start("n1")
        yield* expectN1Contradicted

        // The operator empties the directory of n1. It is then an ordinary voter that has lost its data.
        yield* n1.stop
        yield* disk.wipe(ownerOf("n1"))
        n1 = yield* start("n1")
        yield* TestClock.adjust("5 seconds")
        assert.strictEqual((yield* n1.node.status).health.state, "WrongStore")
      }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
    )
)
