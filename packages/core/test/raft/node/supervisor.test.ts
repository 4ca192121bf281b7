/**
 * Tests the `Supervisor`, which runs a node's fibers. When any of them fails, the node must stop and say why.
 *
 * The first two tests use a supervisor on its own. The last one runs real nodes on virtual time, to show that
 * their fibers really are supervised.
 */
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
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { sample } from "../../../../../tools/vitest/Scale.ts"

it.effect(
  "when a fiber fails, the reason is logged, then callers are answered, then the resources are released",
  () => {
    const order: Array<string> = []
    const note = (text: string) =>
      Effect.sync(() => {
        order.push(text)
      })
    const logs = LogCapture.make({ onEntry: ({ text }) => order.push(`logged ${text}`) })
    return Effect.gen(function* () {
      const supervisor = yield* Supervisor.make(NodeId.make("n1"))
      yield* Effect.addFinalizer(() => note("released")).pipe(Scope.provide(supervisor.scope))
      // `watch` takes the function that answers all waiting callers when the node stops.
      yield* supervisor.watch(() => note("answered"))

      yield* supervisor.fork("disk", Effect.fail(new StorageFailure({ detail: "no space left" })))
      assert.strictEqual((yield* Effect.flip(supervisor.failure))._tag, "StorageFailure")
      assert.match(order[0]!, /^logged Node n1 stops: .* its storage failed: no space left/)
      assert.deepStrictEqual(order.slice(1), ["answered", "released"])
    }).pipe(Effect.provide(logs.layer))
  }
)

it.effect("a defect in a fiber from runFork, such as one that serves a request, stops the node", () =>
  Effect.gen(function* () {
    const supervisor = yield* Supervisor.make(NodeId.make("n1"))
    yield* supervisor.watch(() => Effect.void)
    supervisor.runFork(Effect.die(new Error("a bug")))
    assert.include((yield* Effect.flip(supervisor.failure)).message, "an invariant was broken: a bug")
  }).pipe(Effect.provide(Logger.layer([])))
)

/**
 * Runs a cluster for 3 s, in which the first fiber with the name `victim` dies at its first step. Returns the
 * names of all the nodes' fibers, and the reasons for which nodes have stopped, in order.
 */
const runWithDefectIn = (victim: string | undefined) => {
  const names = new Set<string>()
  const reasons: Array<Stop> = []
  // The runtime asks the scheduler before each step of a fiber, and takes an exception for a defect of that
  // fiber.
  class Saboteur extends Scheduler.MixedScheduler {
    override shouldYield(fiber: Parameters<Scheduler.Scheduler["shouldYield"]>[0]): boolean {
      // The supervisor puts a fiber's name and node into its log annotations.
      const { fiber: name, nodeId } = fiber.getRef(References.CurrentLogAnnotations)
      const isNew = nodeId !== undefined && typeof name === "string" && !names.has(name)
      if (isNew) names.add(name)
      if (isNew && name === victim) throw new Error(`a bug in ${name}`)
      return super.shouldYield(fiber)
    }
  }
  const observe = () => ({
    onStop: (reason: Stop) => {
      reasons.push(reason)
    }
  })
  return onVirtualTime(
    "defects",
    Effect.flatMap(TestCluster.make(Journal, { size: 3, seed: "defects", observe }), (cluster) =>
      cluster.advance("3 seconds")
    )
  ).pipe(
    Effect.provideService(Scheduler.Scheduler, new Saboteur()),
    Effect.provide(Logger.layer([])),
    // The test cluster dies when a node stops with a broken invariant. Here that is expected, so ignore it.
    Effect.exit,
    Effect.as({ names, reasons })
  )
}

it.effect("a defect in any fiber of a node stops the node with that reason", () =>
  Effect.gen(function* () {
    // A run without a victim finds the fibers' names. Its nodes stop only because the run ends.
    const { names, reasons } = yield* runWithDefectIn(undefined)
    assert.deepStrictEqual(new Set(reasons.map(({ _tag }) => _tag)), new Set(["ShuttingDown"]))
    assert.includeMembers(
      [...names],
      ["actor", "applier", "logWriter", "heartbeat", "requestVotes", "catchUp", "clientStreams"]
    )

    // Each fiber is the victim of one run. A short run of the suite takes only a sample of them.
    for (const name of sample([...names])) {
      const [firstReason] = (yield* runWithDefectIn(name)).reasons
      assert.deepInclude<unknown>(firstReason, { _tag: "InvariantBroken", detail: `a bug in ${name}` }, name)
    }
  })
)
