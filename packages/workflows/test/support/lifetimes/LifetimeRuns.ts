/**
 * The model test of workflows' lifetimes. It runs random workflows on three nodes, on virtual time, while
 * users start and approve them, operators retry, interrupt and delete them, and nodes crash. Everything
 * follows from a seed.
 *
 * `Scenario.ts` draws the programs and the actions, `Application.ts` executes the programs, and this file
 * performs the actions. Both record a history (`History.ts`), which `Oracle.ts` checks. This file itself
 * checks that things end: each call and each restart, then all workflows, and at last their storage. The test
 * cluster checks that all nodes have the same state.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { makeRng } from "@effect-raft/testing/internal/Rng"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import { PersistenceError } from "effect/cluster/ClusterError"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import { constVoid } from "effect/Function"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Random from "effect/Random"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as HashingInPlace from "../../../src/internal/storage/HashingInPlace.ts"
import { ClusterMachine } from "../../../src/ClusterMachine.ts"
import * as RaftWorkflows from "../../../src/RaftWorkflows.ts"
import * as Application from "./Application.ts"
import * as History from "./History.ts"
import * as Oracle from "./Oracle.ts"
import * as Scenario from "./Scenario.ts"

const { Flow } = Application
const { keepFinishedMillis } = Scenario

const actionCount = 40

/** How often the workflows are listed during a wait. No run can start and expire between two listings. */
const listEveryMillis = 15_000

/** How long a call, or the stop or start of a node, may take. It may have to wait for an election. */
const within = "30 seconds"

/** How long the workflows may take to end after the last fault. A chain of long jobs takes many minutes. */
const maxFinishMillis = 15 * 60_000

/** The rules would also hold if nothing had happened, so a run reports which of these have occurred. */
const situations = [
  ...["own child", "shared child", "detached child", "nested child", "child restarted in place"],
  ...["approval", "job", "retry", "retry from the start", "interrupt", "delete", "delete with force"],
  ...["expiry", "start of a deleted key", "deleted key used again", "result for a deleted workflow"],
  ...["kill", "stop", "step repeated after a fault"],
  ...["restart right after an interrupt", "restart while an interrupt is handled"]
]

/** The failure of a run is the first rule that was broken. Its message ends with the history. */
export const run = async (seed: number) => {
  const rng = makeRng(`lifetimes ${seed}`)
  let serial = 0
  const world: Application.World = {
    scenario: Scenario.draw(rng),
    rng,
    history: [],
    openApprovals: new Map(),
    nextSerial: () => {
      serial += 1
      return serial
    }
  }
  const seen = new Set<string>()
  const exit = await perform(world, String(seed), seen).pipe(
    Effect.scoped,
    Random.withSeed(seed),
    Effect.provide([RaftTest.layerClock, HashingInPlace.layer, Logger.layer([])]),
    Effect.provideService(References.TracerEnabled, false),
    Effect.runPromiseExit
  )
  // The oracle comes first, because a broken rule is often the cause of a later hang.
  const checked = Effect.runSyncExit(Effect.sync(() => Oracle.check(world.history, (what) => seen.add(what))))
  const outcome = Exit.isFailure(checked) ? checked : exit
  const reached = Object.fromEntries(situations.map((situation) => [situation, Number(seen.has(situation))]))
  if (Exit.isSuccess(outcome)) return { failure: undefined, reached }
  const error = Cause.squash(outcome.cause)
  const property = error instanceof Oracle.Violation ? error.property : "Cluster"
  const message = `${String(error)}\n${History.format(world.history)}`
  return { failure: { property, message }, reached }
}

const perform = Effect.fnUntraced(function* (world: Application.World, seed: string, seen: Set<string>) {
  const { history, openApprovals, rng, scenario } = world
  const cluster = yield* RaftTest.make(ClusterMachine, {
    app: Application.layer(world),
    seed,
    network: {
      requestDelay: [0, scenario.latencyMillis],
      replyDelay: [0, scenario.latencyMillis],
      inOrder: true
    },
    // Heartbeats would take most of the CPU time. Frequent snapshots make a restart rebuild the indexes.
    config: {
      heartbeatInterval: "2 seconds",
      electionTimeout: "6 seconds",
      consistencyCheckInterval: "1 minute",
      snapshotEveryEntries: 200
    },
    timeoutScale: 4,
    trace: false
  })
  const machine = cluster.client(ClusterMachine)
  const operator = yield* Effect.provide(
    RaftWorkflows.RaftWorkflows,
    Layer.provide(RaftWorkflows.layer, Layer.succeed(ClusterMachine, machine))
  )

  /** The latest listing. */
  let listing: History.Listing = []
  /** For each run, when it was last known not to have expired, however long it had been quiet. */
  const aliveMillis = new Map<string, number>()
  const deletedKeys: Array<string> = []

  /** Records a call at the place in the history where it has begun. */
  const recordCall = Effect.fnUntraced(function* <E>(call: Effect.Effect<History.Event, E>) {
    const position = history.length
    const millis = yield* Clock.currentTimeMillis
    history.splice(position, 0, { ...(yield* call), millis: Math.floor(millis) })
  })

  /** Makes a user's call on any node. Like a user, it tries again if an election makes the call time out. */
  const onAnyNode = <A, E>(
    effect: Effect.Effect<A, E, Layer.Success<ReturnType<typeof Application.layer>>>
  ) =>
    Effect.suspend(() => Effect.provide(effect, cluster.app(rng.oneOf(cluster.nodeIds)))).pipe(
      Effect.sandbox,
      Effect.retry({ times: 2, while: (cause) => Cause.squash(cause) instanceof PersistenceError }),
      Effect.catch(Effect.failCause)
    )

  // --- looking ------------------------------------------------------------------------------------------

  const starts = new Map<string, History.Start>()
  const decodeStart = Schema.decodeSync(Schema.fromJsonString(History.Start))

  /** Lists the workflows. It begins again if one of them expires before its payload has been read. */
  const list = Effect.gen(function* () {
    const { workflows } = yield* operator.list()
    return yield* Effect.forEach(
      workflows,
      Effect.fnUntraced(function* ({ endedMillis, error, id, startedMillis, state }) {
        if (!starts.has(`${id} ${startedMillis}`)) {
          const details = yield* operator.show(id)
          starts.set(`${id} ${details.startedMillis}`, decodeStart(details.payload))
        }
        const start = starts.get(`${id} ${startedMillis}`)
        if (start === undefined) return yield* new RaftWorkflows.WorkflowNotFound({ id })
        // Each typed error is a result, which has a "#".
        return {
          ...start,
          state,
          startedMillis,
          endedMillis,
          hasDefect: error !== null && !error.includes("#")
        }
      })
    )
  }).pipe(Effect.retry({ while: ({ _tag }) => _tag === "WorkflowNotFound" }))

  const look = recordCall(
    Effect.gen(function* () {
      listing = yield* list
      const untilMillis = yield* Clock.currentTimeMillis
      for (const { endedMillis, run } of listing) aliveMillis.set(run, endedMillis ?? untilMillis)
      return { _tag: "Listed", listing, untilMillis } as const
    })
  )

  /**
   * Each saved request checks two others for expiry, even if it is a duplicate. This one stands for the other
   * traffic of an application. Its shard has no runner.
   */
  const address = { shard: "sweep:1", entityType: "Sweep", entityId: "1", tag: "sweep" }
  const sweep = machine.SaveRequest({
    request: { ...address, id: "1", primaryKey: "sweep", deliverAtMillis: null, body: "{}", parent: null },
    maxBytes: 2 ** 28,
    keepFinishedMillis
  })

  const wait = Effect.fnUntraced(function* (millis: number, sweeps: boolean) {
    for (let left = millis; left > 0; left -= listEveryMillis) {
      yield* cluster.advance(Math.min(left, listEveryMillis))
      if (sweeps) yield* Effect.replicateEffect(sweep, 2)
      yield* look
    }
  })

  // --- users and operators ------------------------------------------------------------------------------

  const start = Effect.fnUntraced(function* (key: string, waits: boolean) {
    const payload = yield* Application.makeStart(world, key, null, false)
    const exit = yield* Effect.exit(onAnyNode(Flow.execute(payload, { discard: true })))
    const wasDeleted = Application.isDeletionOf(yield* idOf(key), exit)
    if (!wasDeleted) yield* exit
    yield* Application.record(world, { _tag: "Started", key, wasDeleted })
    if (!waits || wasDeleted) return
    const waitForResult = Effect.exit(Flow.execute(yield* Application.makeStart(world, key, null, false)))
    yield* onAnyNode(Application.WaitingCallers.use((callers) => FiberSet.run(callers, waitForResult)))
  })

  /**
   * Grants or rejects an open approval. It drops one whose run may have expired: a token names only the key,
   * so that approval would count as an early one for the next run.
   */
  const approve = Effect.fnUntraced(function* (id: string) {
    const { token, ...at } = openApprovals.get(id)!
    const quietMillis = (yield* Clock.currentTimeMillis) - (aliveMillis.get(at.run) ?? Infinity)
    openApprovals.delete(id)
    if (quietMillis > keepFinishedMillis - 15_000) return
    const result = History.makeResult(at, world.nextSerial())
    const exit = rng.happens(0.8) ? Exit.succeed(result) : Exit.fail(result)
    yield* Application.record(world, { _tag: "Approved", ...at })
    const done = DurableDeferred.done(Application.makeApproval(at.step), { token, exit })
    yield* cluster.drive(onAnyNode(done), { within })
  })

  const idOf = (key: string) =>
    Effect.flatMap(Application.makeStart(world, key, null, false), (payload) => Flow.executionId(payload))

  const operations: Record<
    History.Operation,
    (id: string) => Effect.Effect<void, RaftWorkflows.ActionError>
  > = {
    retry: (id) => operator.retry(id),
    "retry despite compensations": (id) => operator.retry(id, { force: true }),
    "retry from the start": (id) => operator.retry(id, { fromStart: true }),
    interrupt: (id) => operator.interrupt(id),
    delete: (id) => operator.delete(id),
    "delete with force": (id) => operator.delete(id, { force: true })
  }

  const operate = (key: string, operation: History.Operation) =>
    recordCall(
      Effect.gen(function* () {
        const { run } = listing.find((listed) => listed.key === key)!
        const refusal = yield* operations[operation](yield* idOf(key)).pipe(
          Effect.as(null),
          Effect.catchTag(["ActionRefused", "WorkflowNotFound"], ({ message }) => Effect.succeed(message))
        )
        const untilMillis = yield* Clock.currentTimeMillis
        if (refusal === null && operation.startsWith("delete")) deletedKeys.push(key)
        return { _tag: "Operated", run, operation, refusal, untilMillis, listing: yield* list } as const
      })
    )

  // --- faults -------------------------------------------------------------------------------------------

  const changeNode = Effect.fnUntraced(function* (how: "kill" | "stop" | "start", nodeId: string) {
    const what = `${how} ${nodeId}`
    yield* Application.record(world, { _tag: "Fault", what })
    const fiber = yield* Effect.forkDetach(cluster[how](nodeId), { startImmediately: true })
    yield* cluster
      .until(what, () => fiber.pollUnsafe() !== undefined, { within })
      .pipe(
        // The node is killed, because closing the cluster would wait for it too.
        Effect.tapError(() => cluster.kill(nodeId)),
        Effect.mapError(({ message }) => new Oracle.Violation("RestartEnds", message))
      )
    yield* fiber.pollUnsafe()!
  })

  const outage = Effect.fnUntraced(function* (
    how: "kill" | "stop",
    nodeIds: ReadonlyArray<string>,
    millis: number
  ) {
    yield* Effect.forEach(nodeIds, (nodeId) => changeNode(how, nodeId), { concurrency: "unbounded" })
    yield* cluster.advance(millis)
    yield* Effect.forEach(nodeIds, (nodeId) => changeNode("start", nodeId), { concurrency: "unbounded" })
    yield* cluster.awaitLeader({ within })
    seen.add(how)
  })

  const interruptAndRestart = Effect.fnUntraced(function* ({
    delayMillis,
    key,
    restartsAll
  }: Extract<Scenario.Action, { readonly _tag: "InterruptAndRestart" }>) {
    const id = yield* idOf(key)
    const { runner } = yield* operator.show(id)
    yield* operate(key, "interrupt")
    if (delayMillis > 0) yield* cluster.advance(delayMillis)
    yield* outage("stop", restartsAll || runner === null ? cluster.nodeIds : [runner.split(":")[0]!], 0)
    seen.add(delayMillis < 50 ? "restart right after an interrupt" : "restart while an interrupt is handled")
  })

  const act = (action: Scenario.Action): Effect.Effect<void, unknown> => {
    switch (action._tag) {
      case "Wait":
        return wait(action.millis, action.sweeps)
      case "Start": {
        const startAll = Effect.forEach(action.keys, (key) => start(key, action.waits), { concurrency: 2 })
        return Effect.asVoid(cluster.drive(startAll, { within }))
      }
      case "Approve":
        return openApprovals.size === 0 ? Effect.void : approve(rng.oneOf(Array.from(openApprovals.keys())))
      case "Operate":
        return operate(action.key, action.operation)
      case "InterruptAndRestart":
        return interruptAndRestart(action)
      case "Outage":
        return outage(action.how, [rng.oneOf(cluster.nodeIds)], action.millis)
    }
  }

  // --- the run ------------------------------------------------------------------------------------------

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
      yield* wait(listEveryMillis, true)
    }
  })

  // The runners first divide the shards.
  yield* wait(5000, true)
  for (const action of scenario.opening) yield* Effect.andThen(act(action), look)
  for (let count = 0; count < actionCount; count++) {
    yield* Effect.andThen(act(Scenario.drawAction(rng, scenario, listing, deletedKeys)), look)
    // After a violation, the rest of the run would only make the history harder to read.
    Oracle.check(history, constVoid)
  }

  // Once each approval is answered, all workflows and their callers must end.
  const approveAll = Effect.suspend(() =>
    Effect.forEach(
      Array.from(openApprovals.keys()),
      (id) => (openApprovals.has(id) ? approve(id) : Effect.void),
      { discard: true }
    )
  )
  const hasCallers = (nodeId: string) =>
    Array.from(Context.get(cluster.app(nodeId), Application.WaitingCallers)).length > 0
  yield* drain("NothingHangs", approveAll, () => [
    ...listing.filter(({ state }) => History.isUnfinished(state)).map(({ run }) => run),
    ...cluster.nodeIds.filter(hasCallers).map((nodeId) => `a caller on ${nodeId}`)
  ])

  // Once an operator has deleted the workflows that defects have ended, nothing may stay in the storage.
  for (const { key } of listing.filter(({ hasDefect }) => hasDefect))
    yield* Effect.andThen(operate(key, "delete"), look)
  yield* drain("EverythingExpires", Effect.void, () => {
    const { messages, queues } = cluster.stateOf(ClusterMachine, "n1")
    const requests = Array.from(messages.records()).filter(
      ({ entityType }) => entityType !== address.entityType
    )
    const elements = Array.from(queues.records()).filter((stored) => stored._tag === "QueueElement")
    return [
      ...requests.map(({ primaryKey }) => String(primaryKey)),
      ...elements.map(({ id }) => `the job ${id}`)
    ]
  })
})
