/** A node stops when any of its fibers fails, and says why. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import { StorageFailure } from "../../../src/RaftError.ts"
import type { Stop } from "../../../src/internal/raft/errors/Reason.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as Supervisor from "../../../src/internal/raft/node/Supervisor.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { virtually } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import { sample } from "../../../../../tools/vitest/Scale.ts"

it.effect("the reason is logged, then callers are answered, then the resources are released", () => {
  const order: Array<string> = []
  const note = (text: string) => Effect.sync(() => void order.push(text))
  const logger = Logger.make(({ message }) => void order.push(`logged ${String(message)}`))
  return Effect.gen(function* () {
    const supervisor = yield* Supervisor.make(NodeId.make("n1"))
    yield* Effect.addFinalizer(() => note("released")).pipe(Scope.provide(supervisor.scope))
    yield* supervisor.watch(() => note("answered"))
    yield* supervisor.fork("disk", Effect.fail(new StorageFailure({ detail: "no space left" })))
    assert.strictEqual((yield* Effect.flip(supervisor.failure))._tag, "StorageFailure")
    assert.match(order[0]!, /^logged Node n1 stops: .* its storage failed: no space left/)
    assert.deepStrictEqual(order.slice(1), ["answered", "released"])
  }).pipe(Effect.provide(Logger.layer([logger])))
})

it.effect("a defect in the fiber of a request stops the node", () =>
  Effect.gen(function* () {
    const supervisor = yield* Supervisor.make(NodeId.make("n1"))
    yield* supervisor.watch(() => Effect.void)
    supervisor.runFork(Effect.die(new Error("a bug")))
    assert.include((yield* Effect.flip(supervisor.failure)).message, "an invariant was broken: a bug")
  }).pipe(Effect.provide(Logger.layer([])))
)

/**
 * Runs a cluster in which the first fiber with the name `victim` dies. Returns all names, and why nodes have
 * stopped.
 */
const runWithDefectIn = (victim: string | undefined) => {
  const names = new Set<string>()
  const reasons: Array<Stop> = []
  // The runtime asks the scheduler before each step of a fiber, and takes an exception for a defect of that
  // fiber.
  class Saboteur extends Scheduler.MixedScheduler {
    override shouldYield(fiber: Parameters<Scheduler.Scheduler["shouldYield"]>[0]): boolean {
      const { fiber: name, nodeId } = fiber.getRef(References.CurrentLogAnnotations)
      const isNew = nodeId !== undefined && typeof name === "string" && !names.has(name)
      if (isNew) names.add(name)
      if (isNew && name === victim) throw new Error(`a bug in ${name}`)
      return super.shouldYield(fiber)
    }
  }
  const observe = () => ({ onStop: (reason: Stop) => void reasons.push(reason) })
  return virtually(
    "defects",
    Effect.flatMap(TestCluster.make(Journal, { size: 3, seed: "defects", observe }), (cluster) =>
      cluster.advance("3 seconds")
    )
  ).pipe(
    Effect.provideService(Scheduler.Scheduler, new Saboteur()),
    Effect.provide(Logger.layer([])),
    // The test kit reports a broken invariant as a defect of the test.
    Effect.exit,
    Effect.as({ names, reasons })
  )
}

it.effect("a defect in any fiber of a node stops the node with that reason", () =>
  Effect.gen(function* () {
    const { names, reasons } = yield* runWithDefectIn(undefined)
    assert.deepStrictEqual(new Set(reasons.map(({ _tag }) => _tag)), new Set(["ShuttingDown"]))
    assert.includeMembers(
      [...names],
      ["actor", "applier", "logWriter", "heartbeat", "requestVotes", "catchUp", "clientStreams"]
    )
    for (const name of sample([...names])) {
      const [first] = (yield* runWithDefectIn(name)).reasons
      assert.deepInclude<unknown>(first, { _tag: "InvariantBroken", detail: `a bug in ${name}` }, name)
    }
  })
)
