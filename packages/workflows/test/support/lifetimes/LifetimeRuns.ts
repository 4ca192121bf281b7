/**
 * The model test of workflows' lifetimes and steps. It runs random workflows on three nodes, on virtual time,
 * while users start and approve them, operators retry, interrupt and delete them, and nodes crash, lag and
 * are upgraded. Everything follows from a seed.
 *
 * `Scenario.ts` and `Aims.ts` draw the programs and the actions. `Application.ts` executes the programs, and
 * this file performs the actions, through `Users.ts`, `Operator.ts` and `Nodes.ts`. All of them record a
 * history (`History.ts`), which `oracle/Oracle.ts` checks. This file itself checks that things end: all
 * workflows, and at last their storage. The test cluster checks that all nodes have the same state.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { makeRng } from "@effect-raft/testing/internal/Rng"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { constVoid } from "effect/Function"
import * as Logger from "effect/Logger"
import * as Random from "effect/Random"
import * as References from "effect/References"
import * as HashingInPlace from "../../../src/internal/storage/HashingInPlace.ts"
import { ClusterMachine } from "../../../src/ClusterMachine.ts"
import * as Aims from "./Aims.ts"
import { WaitingCallers } from "./Application.ts"
import * as History from "./History.ts"
import * as Nodes from "./Nodes.ts"
import * as Operator from "./Operator.ts"
import * as Oracle from "./oracle/Oracle.ts"
import * as Scenario from "./Scenario.ts"
import * as Users from "./Users.ts"
import { World } from "./World.ts"

const actionCount = 30

/** How long the workflows may take to end after the last fault. A chain of long jobs takes many minutes. */
const maxFinishMillis = 20 * 60_000

/**
 * The rules would also hold if nothing had happened, so a run reports how often each of these has occurred.
 */
const situations = [
  ...["own child", "shared child", "detached child", "nested child", "child restarted in place"],
  ...["approval", "job", "retry", "retry from the start", "interrupt", "delete", "delete with force"],
  ...["expiry", "start of a deleted key", "deleted key used again", "result for a deleted workflow"],
  ...["kill", "stop", "isolate", "step repeated after a fault"],
  ...["restart right after an interrupt", "restart while an interrupt is handled"],
  ...["lost reply", "timeout", "RetryAfter", "retry of a parked workflow", "interrupt of a parked workflow"],
  ...["interrupt while an outcome is unknown", "refund", "refund of a step without a result"],
  ...[
    "deadline without a value",
    "value at the deadline",
    "value in time",
    "value in time across a crash",
    "late value across a crash"
  ],
  ...["upgrade", "child expired after a lapsed hold", "retry refused after a lapsed hold"],
  ...["restart mark of an interrupted workflow"],
  ...["slow links", "execution on a lagging follower", "takeover while a follower lags"]
]

/** The failure of a run is the first rule that was broken. Its message ends with the history. */
export const run = async (seed: number) => {
  const rng = makeRng(`lifetimes ${seed}`)
  const world = new World(Aims.apply(Scenario.draw(rng), rng, seed), rng)
  const exit = await perform(world, seed).pipe(
    Effect.scoped,
    Random.withSeed(seed),
    Effect.provide([RaftTest.layerClock, HashingInPlace.layer, Logger.layer([])]),
    Effect.provideService(References.TracerEnabled, false),
    Effect.runPromiseExit
  )
  // The oracle comes first, because a broken rule is often the cause of a later hang.
  const checked = Effect.runSyncExit(
    Effect.sync(() => Oracle.check(world.history, (situation) => world.count(situation)))
  )
  const outcome = Exit.isFailure(checked) ? checked : exit
  const reached = Object.fromEntries(situations.map((each) => [each, world.counts.get(each) ?? 0]))
  if (Exit.isSuccess(outcome)) return { failure: undefined, reached }
  const error = Cause.squash(outcome.cause)
  const property = error instanceof Oracle.Violation ? error.property : "Cluster"
  const { firstVersion, lagMillis, latencyMillis } = world.scenario
  const settings = JSON.stringify({ firstVersion, lagMillis, latencyMillis })
  const message = `${String(error)}\n${settings}\n${History.format(world.history)}`
  return { failure: { property, message }, reached }
}

const perform = Effect.fnUntraced(function* (world: World, seed: number) {
  const { history, openApprovals, rng, scenario } = world
  const nodes = yield* Nodes.make(world, seed)
  const { cluster } = nodes
  const operator = yield* Operator.make(world, nodes)
  const users = Users.make(world, nodes, operator)

  // --- actions ------------------------------------------------------------------------------------------

  const startAndInterrupt = Effect.fnUntraced(function* (action: Scenario.ActionOf<"StartAndInterrupt">) {
    yield* users.start([action.key], false)
    yield* operator.look
    yield* operator.wait(action.delayMillis, false)
    yield* operator.operate(action.key, "interrupt")
  })

  const interruptAndRestart = Effect.fnUntraced(function* (action: Scenario.ActionOf<"InterruptAndRestart">) {
    const { delayMillis, key, restartsAll } = action
    const nodeId = yield* operator.findNodeOf(key)
    yield* operator.operate(key, "interrupt")
    if (delayMillis > 0) yield* cluster.advance(delayMillis)
    yield* nodes.outage("stop", restartsAll || nodeId === undefined ? cluster.nodeIds : [nodeId], Effect.void)
    world.count(
      delayMillis < 50 ? "restart right after an interrupt" : "restart while an interrupt is handled"
    )
  })

  const act = (action: Scenario.Action): Effect.Effect<void, unknown> => {
    switch (action._tag) {
      case "Wait":
        return operator.wait(action.millis, action.sweeps)
      case "Start":
        return users.start(action.keys, action.waits)
      case "Approve":
        if (openApprovals.size === 0) return Effect.void
        return users.approve(rng.oneOf(Array.from(openApprovals.keys())))
      case "Signal":
        return users.signal(action)
      case "Operate":
        return operator.operate(action.key, action.operation)
      case "StartAndInterrupt":
        return startAndInterrupt(action)
      case "InterruptAndRestart":
        return interruptAndRestart(action)
      case "Outage":
        return nodes.outage(action.how, [rng.oneOf(cluster.nodeIds)], cluster.advance(action.millis))
      case "Upgrade":
        return nodes.upgrade(action.version)
      case "AwaitExpiry":
        return awaitExpiry
    }
  }

  // --- things must end ----------------------------------------------------------------------------------

  /** Repeats `round` until `findRest` finds nothing, and fails with what it finds if that takes too long. */
  const drain = Effect.fnUntraced(function* (
    property: string,
    round: Effect.Effect<void, unknown>,
    findRest: () => ReadonlyArray<string>
  ) {
    const deadlineMillis = (yield* Clock.currentTimeMillis) + maxFinishMillis
    while (findRest().length > 0) {
      if ((yield* Clock.currentTimeMillis) > deadlineMillis)
        return yield* Effect.fail(new Oracle.Violation(property, `what remains is ${findRest().join(", ")}`))
      yield* round
      yield* operator.wait(Operator.listEveryMillis, true)
    }
  })

  /** Answers each approval, and retries each parked workflow. One whose hold has lapsed needs force. */
  const unblockAll = Effect.gen(function* () {
    const retry = rng.oneOf(["retry", "retry with force"] as const)
    for (const { key, state } of operator.listing())
      if (state === "parked") yield* Effect.andThen(operator.operate(key, retry), operator.look)
    for (const id of Array.from(openApprovals.keys())) if (openApprovals.has(id)) yield* users.approve(id)
  })

  const findUnfinished = (): ReadonlyArray<string> => {
    const runs = operator.listing().filter(({ state }) => History.isUnfinished(state))
    const hasCallers = (nodeId: string) =>
      Array.from(Context.get(cluster.app(nodeId), WaitingCallers)).length > 0
    const callers = cluster.nodeIds.filter(hasCallers).map((nodeId) => `a caller on ${nodeId}`)
    return [...runs.map(({ run }) => run), ...callers]
  }

  const awaitExpiry = Effect.andThen(
    drain("NothingHangs", unblockAll, findUnfinished),
    drain("OnlyDefectsKeep", Effect.void, () => Oracle.findUnkept(history))
  )

  const findStored = (): ReadonlyArray<string> => {
    const { messages, queues } = cluster.stateOf(ClusterMachine, "n1")
    const requests = Array.from(messages.records()).filter(
      ({ entityType }) => entityType !== Operator.sweepAddress.entityType
    )
    const elements = Array.from(queues.records()).filter((stored) => stored._tag === "QueueElement")
    return [
      ...requests.map(({ primaryKey }) => String(primaryKey)),
      ...elements.map(({ id }) => `the job ${id}`)
    ]
  }

  // --- the run ------------------------------------------------------------------------------------------

  // The runners first divide the shards.
  yield* operator.wait(5000, true)
  for (const action of scenario.opening) yield* Effect.andThen(act(action), operator.look)
  for (let count = 0; count < actionCount; count++) {
    const action = Scenario.drawAction(rng, scenario, operator.listing(), operator.deletedKeys)
    yield* Effect.andThen(act(action), operator.look)
    // After a violation, the rest of the run would only make the history harder to read.
    Oracle.check(history, constVoid)
  }

  yield* drain("NothingHangs", unblockAll, findUnfinished)
  // Once an operator has deleted the workflows that defects have ended, nothing may stay in the storage.
  for (const { hasDefect, key } of operator.listing())
    if (hasDefect) yield* Effect.andThen(operator.operate(key, "delete"), operator.look)
  yield* drain("EverythingExpires", Effect.void, findStored)
})
