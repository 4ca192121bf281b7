/**
 * Runners and the workers of queues while the whole schedule is paused, as it is after `restore --paused`.
 * They get only the methods of the state machine and no node, like a process that is a client of the
 * cluster.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

const Charge = Workflow.make("Charge", { payload: {}, idempotencyKey: () => "7" })

/** Builds a process that starts some work, and executes it by running `work`. */
type MakeProcess = (
  machine: Layer.Layer<ClusterMachine>,
  work: Effect.Effect<void>
) => Layer.Layer<never, unknown>

const runner: MakeProcess = (machine, work) =>
  Layer.effectDiscard(Charge.execute({}, { discard: true })).pipe(
    Layer.provide(Charge.toLayer(() => work)),
    Layer.provide(VirtualRunner.layer("one", machine))
  )

const worker: MakeProcess = (machine, work) =>
  Effect.gen(function* () {
    const queue = yield* PersistedQueue.make({ name: "charges", schema: Schema.Int })
    yield* queue.offer(7)
    yield* Effect.forkScoped(queue.take(() => work))
  }).pipe(
    Layer.effectDiscard,
    Layer.provide(PersistedQueue.layer),
    Layer.provide(RaftPersistedQueue.layer),
    Layer.provide(machine)
  )

it.effect.each([
  { name: "a runner", makeProcess: runner },
  { name: "the worker of a queue", makeProcess: worker }
])("$name does no work until the schedule is resumed", ({ makeProcess }) =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster.make(ClusterMachine, { size: 3, seed: "pause" })
    const leader = cluster.node(yield* cluster.awaitLeader())
    yield* cluster.drive(leader.pauseSchedule())

    let executions = 0
    const work = Effect.sync(() => {
      executions += 1
    })
    const scope = yield* Scope.make()
    const machine = Layer.effect(ClusterMachine, cluster.connect(leader.nodeId))
    yield* cluster.drive(Layer.buildWithScope(makeProcess(machine, work), scope))
    yield* cluster.advance("20 seconds")
    const whilePaused = executions

    yield* cluster.drive(leader.resumeSchedule())
    yield* cluster.advance("5 seconds")
    yield* cluster.drive(Scope.close(scope, Exit.void))
    assert.deepStrictEqual([whilePaused, executions], [0, 1])
  })
)
