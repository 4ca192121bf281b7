/**
 * How many round trips a runner needs to start and to replay workflows, and that it saves them without
 * trusting a node that lags. Each test has three nodes and one runner, on virtual time in which only the
 * network takes time.
 */
import type { QueryOptions } from "@effect-raft/core/StateMachine"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { assert, describe, it } from "@effect/vitest"
import * as Array from "effect/Array"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as DurableQueue from "effect/workflow/DurableQueue"
import * as Workflow from "effect/workflow/Workflow"
import type { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { onVirtualTime } from "../../../../tests/support/ClusterTest.ts"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"
import * as RaftWorkflows from "../../src/RaftWorkflows.ts"
import * as Step from "../../src/Step.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

const numbered = { payload: { n: Schema.Int }, idempotencyKey: ({ n }: { n: number }) => `${n}` }
const Parent = Workflow.make("Parent", { ...numbered, error: Schema.String })
const Child = Workflow.make("Child", { ...numbered, error: Schema.String })
const Jobs = DurableQueue.make({ name: "jobs", ...numbered })
const Go = DurableDeferred.make("go")

type Machine = ClusterMachine["Service"]
type Code = Effect.Effect<
  unknown,
  string,
  WorkflowEngine | WorkflowInstance | PersistedQueue.PersistedQueueFactory
>

const roundTripMillis = 20

type Method = (payload: unknown, options?: QueryOptions) => Effect.Effect<unknown, unknown>

/**
 * Imitates a remote client. Each of its calls takes a round trip more, and a stale read may go to another
 * node than the call before it.
 */
const toRemoteClient = (atLeader: Machine, atFollower: Machine): Machine => {
  const followerMethods = atFollower as unknown as Record<string, Method>
  const methods = Record.map(atLeader as unknown as Record<string, Method>, (leaderMethod, name) => {
    const call: Method = (payload, options) => {
      const method = options?.consistency === "stale" ? followerMethods[name]! : leaderMethod
      return Effect.delay(method(payload, options), roundTripMillis)
    }
    // This copies the `changes` of a query.
    return Object.assign(call, leaderMethod)
  })
  return methods as unknown as Machine
}

const places = ["a follower", "a remote client"] as const

const makeWorld = Effect.fnUntraced(function* (
  place: (typeof places)[number],
  parentCode: (n: number) => Code,
  childCode: Code = Effect.void
) {
  const delay = [roundTripMillis / 2, roundTripMillis / 2] as const
  const network = {
    ...LinkFaults.reliable,
    requestDelayMillis: delay,
    replyDelayMillis: delay,
    inOrder: true
  }
  const cluster = yield* TestCluster.make(ClusterMachine, { size: 3, seed: "round trips", network })
  const leader = yield* cluster.awaitLeader()
  const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!

  const atFollower = cluster.connect(follower)
  const machine =
    place === "a follower" ? atFollower : Effect.zipWith(cluster.connect(leader), atFollower, toRemoteClient)
  const app = Layer.mergeAll(
    Parent.toLayer(({ n }) => Effect.asVoid(parentCode(n))),
    Child.toLayer(() => Effect.asVoid(childCode)),
    DurableQueue.worker(Jobs, () => Effect.void),
    RaftWorkflows.layer
  ).pipe(
    Layer.provide(Layer.provide(PersistedQueue.layer, RaftPersistedQueue.layer)),
    Layer.provideMerge(VirtualRunner.layer("one", Layer.effect(ClusterMachine, machine)))
  )
  const scope = yield* Effect.acquireRelease(Scope.make(), (appScope) =>
    Effect.orDie(cluster.drive(Scope.close(appScope, Exit.void)))
  )
  const services = yield* cluster.drive(Layer.buildWithScope(app, scope))
  // The runner takes its shards meanwhile.
  yield* cluster.advance("3 seconds")

  const call = <A, E>(effect: Effect.Effect<A, E, Layer.Success<typeof app>>) =>
    cluster.drive(Effect.provide(effect, services), { within: "1 minute" })
  return { call, cluster, follower }
})

describe.each(places)("a runner on %s", (place) => {
  it.effect("finishes 50 workflows in less than twice the time of one", () =>
    Effect.gen(function* () {
      const { call } = yield* makeWorld(place, () => Step.make("work", Effect.void))
      const millisFor = Effect.fnUntraced(function* (numbers: ReadonlyArray<number>) {
        const executeAll = Effect.forEach(numbers, (n) => Parent.execute({ n }), { concurrency: "unbounded" })
        const [duration] = yield* call(Effect.timed(executeAll))
        return Duration.toMillis(duration)
      })
      const oneMillis = yield* millisFor([0])
      assert.isBelow(yield* millisFor(Array.range(1, 50)), 2 * oneMillis)
    }).pipe((test) => onVirtualTime(place, test))
  )

  it.effect("replays steps, sleeps, waits, children and jobs without a round trip", () =>
    Effect.gen(function* () {
      /** How long each replay of the rounds has taken, the latest last. */
      const replayMillis: Array<number> = []
      const rounds = Effect.forEach([1, 2], (round) => {
        const own = DurableDeferred.make(`own ${round}`)
        return Effect.all([
          Step.make(`step ${round}`, Effect.void, { undo: Effect.void }),
          DurableClock.sleep({ name: `sleep ${round}`, duration: 1, inMemoryThreshold: 0 }),
          Step.wait(DurableDeferred.make(`never ${round}`), { timeout: "1 second" }),
          DurableDeferred.into(Effect.void, own),
          Child.execute({ n: round }),
          DurableQueue.process(Jobs, { n: round })
        ])
      })
      const code = Effect.gen(function* () {
        // This step pays for the one query of the replay.
        yield* Step.make("first", Effect.void)
        const startMillis = yield* Clock.currentTimeMillis
        yield* rounds
        replayMillis.push((yield* Clock.currentTimeMillis) - startMillis)
        yield* DurableDeferred.await(Go)
      })
      const { call, cluster } = yield* makeWorld(place, () => code)

      yield* call(Parent.execute({ n: 0 }, { discard: true }))
      yield* cluster.until("the last round", () => replayMillis.length > 0, { within: "1 minute" })
      // The runner drops the idle entity meanwhile, and with it Effect's own cache of deferreds.
      yield* cluster.advance("25 seconds")
      replayMillis.length = 0
      yield* call(Step.signal(Parent, { n: 0 }, Go, undefined))
      yield* cluster.until("the replay", () => replayMillis.length > 0)

      assert.deepEqual(replayMillis, [0])
    }).pipe((test) => onVirtualTime(place, test))
  )
})

describe("if a follower still has the results that a retry has deleted", () => {
  it.effect.each([
    { failsIn: "parent", fromStart: false, repeated: ["ship"] },
    { failsIn: "child", fromStart: false, repeated: ["charge", "ship"] },
    { failsIn: "parent", fromStart: true, repeated: ["reserve", "charge", "ship"] }
  ])("a failure in the $failsIn is followed by $repeated", ({ failsIn, fromStart, repeated }) =>
    Effect.gen(function* () {
      const executed: Array<string> = []
      let failingStep: string | undefined = failsIn === "parent" ? "ship" : "charge"
      const step = (name: string) =>
        Activity.make({
          name,
          error: Schema.String,
          execute: Effect.suspend(() => {
            executed.push(name)
            return name === failingStep ? Effect.fail("no reply") : Effect.void
          })
        })
      const parentCode = () => Effect.all([step("reserve"), Child.execute({ n: 0 }), step("ship")])
      const { call, cluster, follower } = yield* makeWorld("a remote client", parentCode, step("charge"))
      const { retry, show } = yield* call(RaftWorkflows.RaftWorkflows)

      const id = yield* call(Parent.execute({ n: 0 }, { discard: true }))
      yield* cluster.advance("5 seconds")
      assert.strictEqual((yield* call(show(id))).state, "failed")

      cluster.network.isolate(follower)
      failingStep = undefined
      executed.length = 0
      yield* call(retry(id, { fromStart }))
      yield* cluster.advance("5 seconds")

      assert.deepEqual(executed, repeated)
      assert.strictEqual((yield* call(show(id))).state, "completed")
    }).pipe((test) => onVirtualTime(failsIn, test))
  )
})
