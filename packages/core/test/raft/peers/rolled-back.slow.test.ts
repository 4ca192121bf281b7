/**
 * A volume is rolled back while a second node is down, so the cluster loses a write that only its previous
 * leader still has. The nodes are composed by hand, because a test cluster would fail at the broken
 * invariant.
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
import { virtually } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as RaftMetrics from "../../../src/internal/raft/trace/RaftMetrics.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import { RaftStorage } from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const members = { n1: "memory:n1", n2: "memory:n2", n3: "memory:n3" }
const config = {
  snapshotEveryEntries: 20,
  snapshotTrailingEntries: 2,
  consistencyCheckInterval: "1 second"
} as const
const ownerOf = (nodeId: string) => ({ clusterName: "effect-raft", groupId: "default", nodeId })

/** Runs `effect` while some seconds pass. */
const meanwhile = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.flatMap(Effect.forkChild(effect), (fiber) =>
    Effect.andThen(TestClock.adjust("4 seconds"), Fiber.join(fiber))
  )

const makeCluster = Effect.gen(function* () {
  const disk = MemoryDisk.make()
  const ports = Context.add(yield* Layer.build(RaftTransport.layerMemory), RaftStorage, disk.storage)
  const start = Effect.fnUntraced(function* (nodeId: string) {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const layer = StateMachine.layer(Journal, { nodeId, members, config, preferredLeader: "n1" })
    const context = yield* Effect.provideContext(Layer.buildWithScope(Layer.fresh(layer), scope), ports)
    const node = Context.get(context, RaftNode)
    return {
      node,
      append: (text: string) => Context.get(context, Journal).Append({ text }),
      texts: Context.get(context, Journal.Node).read((texts) => texts, { consistency: "stale" }),
      stop: meanwhile(Scope.close(scope, Exit.void))
    }
  })
  /** Returns the effect that puts the copy back. */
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
  "the node with the lost write keeps it, also when it restarts and the leader has only a snapshot for it",
  () =>
    virtually(
      "rolled back",
      Effect.gen(function* () {
        const { copyVolume, disk, start } = yield* makeCluster
        let [n1, n2, n3] = yield* Effect.all([start("n1"), start("n2"), start("n3")])
        yield* meanwhile(n1.append("early"))
        const rollBack = yield* copyVolume("n3")
        yield* n2.stop
        yield* meanwhile(Effect.andThen(n1.append("lost"), n1.append("lost too")))
        yield* Effect.all([n3.stop, n1.stop, rollBack])
        ;[n2, n3] = yield* Effect.all([start("n2"), start("n3")])
        yield* meanwhile(n2.append("other"))

        const expectKept = Effect.gen(function* () {
          yield* TestClock.adjust("5 seconds")
          const { health, role } = yield* n1.node.status
          assert.deepStrictEqual([health.state, role === "Shutdown"], ["Contradicted", false])
          assert.include(describeHealth(health), "Copy its directory")
          assert.isFalse(yield* meanwhile(Effect.isSuccess(n1.node.ready)))
          assert.includeMembers([...(yield* n1.texts)], ["early", "lost"])
          assert.isUndefined((yield* disk.durable(ownerOf("n1"))).snapshot)
          const gauge = Metric.withAttributes(RaftMetrics.contradicted, { node: "n1", group: "default" })
          assert.strictEqual((yield* Metric.value(gauge)).value, 1)
        })
        n1 = yield* start("n1")
        yield* expectKept
        yield* n1.stop
        yield* meanwhile(Effect.repeat(n2.append("more"), { times: 60 }))
        assert.isAbove((yield* disk.durable(ownerOf("n2"))).base.index, 20)
        n1 = yield* start("n1")
        yield* expectKept

        yield* Effect.andThen(n1.stop, disk.wipe(ownerOf("n1")))
        n1 = yield* start("n1")
        yield* TestClock.adjust("5 seconds")
        assert.strictEqual((yield* n1.node.status).health.state, "WrongStore")
      }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
    )
)
