/**
 * The simulation of Effect's cluster. It adds three runners to a simulated Raft cluster, whose nodes and
 * network have faults. Everything runs in virtual time, and follows from a seed.
 *
 * Each runner is a series of _processes_. A process hosts singletons, calls an entity and starts workflows,
 * until it leaves or crashes, and the next one starts. Its clock runs up to 1 % fast or slow. Some processes
 * are _suspended_ for a while: their timers stop, and continue later, although other runners may have taken
 * over their shards by then. With an even seed, the message storage is full after a few messages.
 *
 * A run fails if one of these properties does not hold:
 *
 * - A singleton runs in one process at a time. But a process that has crashed or was suspended may still be
 *   running its singletons when another one starts them.
 * - The same question to an entity always gets the same answer, even if several runners have worked on it.
 * - No request has two final replies.
 * - Every workflow that was accepted ends, once there are no more faults.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import type { ClusterOf } from "@effect-raft/testing/internal/cluster/TestCluster"
import { Rng, hashText } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import * as Singleton from "effect/cluster/Singleton"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import { isSettled, isWorkflowRun, type Request } from "../../src/internal/machine/Message.ts"
import type { Options } from "../../src/RaftClusterStorage.ts"
import * as VirtualRunner from "./VirtualRunner.ts"

const runnerCount = 3
const singletonCount = 3

/** How much faster or slower than the simulation a clock may run. Shard locks rely on this limit of 1 %. */
const maxDriftPerMille = 10

/**
 * In milliseconds. The first three are far below Effect's defaults, so that shards move within a short run.
 */
const shardingConfig = {
  shardLockExpiration: 3000,
  refreshAssignmentsInterval: 500,
  entityMessagePollInterval: 1000,
  sendRetryInterval: 100
}

/** Counts of what has happened in a run. */
type Seen = {
  /** Processes that have started. */
  started: number
  /** Processes that have crashed, apart from those that were still running at the end. */
  crashed: number
  /** Processes that were suspended. */
  suspended: number
  /** Answers that callers have got from an `Oracle`. */
  answered: number
  /** Those of the answers whose question had been answered before. */
  repeated: number
  /** Workflows that were accepted, and have thus ended unless the run has failed. */
  ended: number
  /** Starts of workflows that were refused because the message storage was full. */
  refused: number
}

type RaftNodes = ClusterOf<typeof ClusterMachine>

/** What all processes of one run share. */
interface RunContext {
  readonly cluster: RaftNodes
  readonly storageOptions: Options
  readonly seen: Seen
  readonly checker: Checker
  /** The clock of the simulation, which neither drifts nor stops. */
  readonly worldClock: Clock.Clock
  /** Closes at the end of the run. */
  readonly runScope: Scope.Scope
  /** Closes earlier, to end the faulty runners before the final check. */
  readonly runnersScope: Scope.Closeable
}

/** One process of a runner, from its start to its end. */
interface RunnerProcess {
  /** Unique in its run. */
  readonly name: string
  readonly runnerIndex: number
  readonly clock: NodeClock
  /** The random numbers of its runner. The next process continues with them. */
  readonly rng: Rng
  /** Once this is set, its calls no longer reach the state machine. Its fibers may still run for a while. */
  isCrashed: boolean
  wasSuspended: boolean
}

/** Watches the singletons and the answers of all processes in one run. */
class Checker {
  /** Describes the first violation of a property. */
  problem: string | undefined
  /** The execution ids of the workflows whose start has succeeded. */
  readonly acceptedWorkflows = new Set<string>()
  /** For each running singleton, the process that started it last. */
  private readonly singletonHosts = new Map<string, RunnerProcess>()
  /** The last answer to each question. */
  private readonly answers = new Map<string, string>()

  singletonStarted(singleton: string, process: RunnerProcess): void {
    const other = this.singletonHosts.get(singleton)
    // A process that has crashed or was suspended can't be expected to stop its singletons in time.
    if (other !== undefined && !other.isCrashed && !other.wasSuspended)
      this.problem ??= `${process.name} runs ${singleton}, and so does ${other.name}`
    this.singletonHosts.set(singleton, process)
  }

  singletonStopped(singleton: string, process: RunnerProcess): void {
    if (this.singletonHosts.get(singleton) === process) this.singletonHosts.delete(singleton)
  }

  /** Compares the answer with the previous one to that question. Returns whether there was one. */
  recordAnswer(question: string, answer: string): boolean {
    const previous = this.answers.get(question)
    if (previous !== undefined && previous !== answer)
      this.problem ??= `question ${question} was answered with ${previous} and with ${answer}`
    this.answers.set(question, answer)
    return previous !== undefined
  }
}

export const run = (seed: number, trace: boolean) => {
  const seen: Seen = { started: 0, crashed: 0, suspended: 0, answered: 0, repeated: 0, ended: 0, refused: 0 }
  const drawn = DrawPlan.draw(String(seed), { durationMillis: 15_000, operationsPerSecond: 1, clients: 1 })
  // Each node's clock that drifts at all does so by the most that the locks tolerate.
  const driftPerMille = drawn.driftPerMille.map((drift) => Math.sign(drift) * maxDriftPerMille)
  const plan = { ...drawn, driftPerMille }
  const storageOptions: Options = seed % 2 === 0 ? { maxBytes: "8 KiB" } : {}
  const { failure } = Simulation.run(
    ClusterMachine,
    // The simulation needs a workload for its own client. This command is harmless, because no runner has
    // such an address.
    { next: ({ client, count }) => ({ _tag: "ReleaseAllShards", address: `client ${client} ${count}` }) },
    plan,
    { trace },
    (cluster) => startRunners(cluster, plan.seed, storageOptions, seen)
  )
  return { failure, reached: seen }
}

// --- the application ------------------------------------------------------------------------------------

/**
 * An entity whose handler makes up a different answer each time it runs. The question is the primary key of
 * the request, so all who ask it must nevertheless get the one answer that was stored.
 */
const Oracle = Entity.make("Oracle", [
  Rpc.make("Ask", {
    payload: { question: Schema.String },
    success: Schema.String,
    primaryKey: ({ question }) => question
  }).annotate(ClusterSchema.Persisted, true)
])

const Order = Workflow.make("Order", { payload: { id: Schema.String }, idempotencyKey: ({ id }) => id })

/** A timer, an activity and a call of an entity. Each must be saved, even if the message storage is full. */
const OrderLive = Order.toLayer(
  Effect.fnUntraced(function* ({ id }) {
    yield* DurableClock.sleep({ name: "nap", duration: "1 second", inMemoryThreshold: 0 })
    const oracle = (yield* Oracle.client)(`oracle of ${id}`)
    const ask = oracle.Ask({ question: id }).pipe(Effect.retry(Schedule.spaced("1 second")), Effect.orDie)
    yield* Activity.make({ name: "ask", execute: Effect.asVoid(ask) })
  })
)

// --- the runners ----------------------------------------------------------------------------------------

/**
 * Starts the runners of one run, and returns the final check. The simulation runs that check after the faults
 * of the nodes and the network have ended, and the Raft cluster has recovered.
 */
const startRunners = (cluster: RaftNodes, seed: string, storageOptions: Options, seen: Seen) =>
  Effect.gen(function* () {
    const worldClock = yield* Clock.Clock
    const runScope = yield* Effect.scope
    const runnersScope = yield* Scope.fork(runScope)
    const checker = new Checker()
    const context = { cluster, storageOptions, seen, checker, worldClock, runScope, runnersScope }
    let processCount = 0

    /** Runs one process after another, with a pause of up to 2 seconds between them. */
    const keepRestarting = Effect.fnUntraced(function* (runnerIndex: number) {
      const rng = new Rng()
      rng.reset(hashText(`${seed}/runner ${runnerIndex}`), 0)
      while (true) {
        const name = `runner${runnerIndex}/${processCount}`
        processCount += 1
        const clock = new NodeClock(worldClock, rng.within([-maxDriftPerMille, maxDriftPerMille]))
        const process = { name, runnerIndex, clock, rng, isCrashed: false, wasSuspended: false }
        yield* Effect.provideService(runProcess(context, process), Clock.Clock, clock)
        yield* Effect.sleep(rng.within([1, 2000]))
      }
    })

    for (let index = 0; index < runnerCount; index++)
      yield* Effect.forkIn(keepRestarting(index), runnersScope)
    return finalCheck(context)
  })

/**
 * Starts a process, lets it work, perhaps suspends it, and ends it. The random durations are milliseconds.
 */
const runProcess = Effect.fnUntraced(function* (context: RunContext, process: RunnerProcess) {
  const { runnersScope, runScope, seen, worldClock } = context
  const { clock, rng } = process

  // A process that is still running when the runners are ended crashes.
  yield* Scope.addFinalizer(
    runnersScope,
    Effect.sync(() => {
      process.isCrashed = true
    })
  )
  const processScope = yield* Scope.make()
  const services = yield* Layer.buildWithScope(Layer.fresh(processLayer(context, process)), processScope)
  seen.started += 1

  // The process works for a while.
  const oracles = yield* Effect.provideContext(Oracle.client, services)
  yield* Effect.forkIn(keepAsking(context, process, oracles), processScope)
  yield* Effect.forkIn(Effect.provideContext(keepStartingOrders(context, process), services), processScope)
  yield* Effect.sleep(rng.within([500, 8000]))

  // It may be suspended, for a shorter or a longer time than its locks last, and then work some more.
  if (rng.happens(0.3)) {
    seen.suspended += 1
    process.wasSuspended = true
    clock.pause()
    yield* Effect.provideService(Effect.sleep(rng.within([500, 6000])), Clock.Clock, worldClock)
    clock.resume()
    yield* Effect.sleep(rng.within([1, 5000]))
  }

  // It crashes, or leaves in an orderly way.
  if (rng.happens(0.5)) {
    seen.crashed += 1
    process.isCrashed = true
  }
  const shutDown = Scope.close(processScope, Exit.void)
  // A crashed process can't reach the state machine, so its fibers may end while the next process starts. An
  // orderly shutdown must finish first, or two live processes would have one address.
  yield* process.isCrashed ? Effect.forkIn(shutDown, runScope) : shutDown
})

/** The runner of a process, with the singletons, the entity and the workflow. */
const processLayer = (context: RunContext, process: RunnerProcess) => {
  const { checker, cluster, storageOptions } = context
  const singletons = Array.from({ length: singletonCount }, (_, i) => {
    const name = `singleton ${i}`
    return Singleton.make(
      name,
      Effect.acquireRelease(
        Effect.sync(() => checker.singletonStarted(name, process)),
        () => Effect.sync(() => checker.singletonStopped(name, process))
      )
    )
  })

  let answerCount = 0
  const makeUniqueAnswer = Effect.sync(() => {
    const answer = `${process.name}/${answerCount}`
    answerCount += 1
    return answer
  })
  const oracle = Oracle.toLayer({ Ask: () => Effect.delay(makeUniqueAnswer, process.rng.within([0, 1500])) })

  const machine = machineLayer(cluster, process)
  const runner = VirtualRunner.layer(`runner${process.runnerIndex}`, machine, shardingConfig, storageOptions)
  return Layer.mergeAll(oracle, OrderLive, ...singletons).pipe(Layer.provideMerge(runner))
}

/**
 * Connects a process to the state machine. A runner with an even index runs in the process of a Raft node,
 * and the others are clients. The difference shows after a crash: the next process of a node continues at
 * once, whereas that of a client must wait until the old locks have expired.
 */
const machineLayer = (cluster: RaftNodes, process: RunnerProcess) => {
  const nodeId = cluster.nodeIds[process.runnerIndex % cluster.nodeIds.length]!
  const client = Layer.effect(
    ClusterMachine,
    Effect.map(cluster.connect(nodeId), (methods) =>
      VirtualRunner.silentWhile(methods, () => process.isCrashed)
    )
  )
  if (process.runnerIndex % 2 !== 0) return client
  return Layer.mergeAll(
    client,
    Layer.sync(ClusterMachine.Node, () => cluster.machineNode(nodeId)),
    Layer.sync(RaftNode, () => cluster.raftNode(nodeId))
  )
}

/**
 * Asks five `Oracle` entities one question after another, and has the answers checked. Errors are ignored.
 */
const keepAsking = (
  { checker, seen, worldClock }: RunContext,
  process: RunnerProcess,
  oracles: Effect.Success<typeof Oracle.client>
) => {
  const ask = Effect.suspend(() => {
    // The question is a number near the current second, so that the processes often ask the same ones.
    const currentSecond = Math.floor(Number(worldClock.monotonicTimeNanosUnsafe()) / 1e9)
    const number = currentSecond + process.rng.within([0, 2])
    const question = String(number)
    return Effect.map(oracles(`oracle ${number % 5}`).Ask({ question }), (answer) => {
      if (process.isCrashed) return
      seen.answered += 1
      const isRepeated = checker.recordAnswer(question, answer)
      if (isRepeated) seen.repeated += 1
    })
  })
  return Effect.exit(ask).pipe(
    Effect.andThen(Effect.suspend(() => Effect.sleep(process.rng.within([1, 400])))),
    Effect.forever
  )
}

/** Starts one workflow after another, without waiting for their results, and notes which are accepted. */
const keepStartingOrders = ({ checker, seen }: RunContext, process: RunnerProcess) => {
  let orderCount = 0
  const startOrder = Effect.suspend(() => {
    const id = `${process.name}/${orderCount}`
    orderCount += 1
    return Order.execute({ id }, { discard: true })
  })
  return startOrder.pipe(
    Effect.matchCause({
      onSuccess: (executionId) => {
        checker.acceptedWorkflows.add(executionId)
      },
      onFailure: (cause) => {
        if (Cause.pretty(cause).includes("new requests are refused")) seen.refused += 1
      }
    }),
    Effect.andThen(Effect.suspend(() => Effect.sleep(process.rng.within([500, 4000])))),
    Effect.forever
  )
}

// --- the final check ------------------------------------------------------------------------------------

/** How long the workflows may take to end once there are no more faults. */
const maxSecondsToFinish = 120

/**
 * Ends the faulty runners, and lets one more runner, which has no faults, finish the workflows that they have
 * left. Returns the first violation of a property in this run, or `undefined`.
 */
const finalCheck = (context: RunContext) => {
  const { checker, cluster, runnersScope, seen, storageOptions, worldClock } = context
  const awaitWorkflows = Effect.gen(function* () {
    for (
      let seconds = 0;
      seconds < maxSecondsToFinish && findUnfinishedWorkflow(context) !== undefined;
      seconds++
    )
      yield* Effect.sleep("1 second")
    const id = findUnfinishedWorkflow(context)
    if (id !== undefined) checker.problem ??= `workflow ${id} was accepted, and has not ended`
    seen.ended += checker.acceptedWorkflows.size
  })
  const client = Layer.effect(
    ClusterMachine,
    Effect.suspend(() => cluster.connect(leaderOf(cluster)))
  )
  const lastRunner = Layer.merge(OrderLive, Oracle.toLayer({ Ask: () => Effect.succeed("last") })).pipe(
    Layer.provide(VirtualRunner.layer("last", client, shardingConfig, storageOptions))
  )
  // While the nodes had faults, few calls were answered. So the faulty runners first get some more time with
  // a healthy Raft cluster.
  return Effect.sleep("5 seconds").pipe(
    Effect.andThen(Scope.close(runnersScope, Exit.void)),
    Effect.andThen(Effect.provide(awaitWorkflows, Layer.fresh(lastRunner))),
    Effect.provideService(Clock.Clock, new NodeClock(worldClock, 0)),
    Effect.map(() => checker.problem ?? checkFinalReplies(cluster))
  )
}

/**
 * The execution id of a workflow that has not ended, if there is one. A workflow counts if its caller saw the
 * start succeed, or if it is stored: a start may have been saved although its caller saw no success.
 */
const findUnfinishedWorkflow = ({ checker, cluster }: RunContext): string | undefined => {
  const stored = storedRequests(cluster).filter(isWorkflowRun)
  const storedIds = stored.map(({ entityId }) => entityId)
  const endedIds = new Set(stored.filter(isSettled).map(({ entityId }) => entityId))
  return [...checker.acceptedWorkflows, ...storedIds].find((id) => !endedIds.has(id))
}

/** Describes a request that has more than one final reply, if there is one. */
const checkFinalReplies = (cluster: RaftNodes): string | undefined => {
  for (const { id, replies } of storedRequests(cluster)) {
    // Only the chunks of a stream have a sequence number.
    const finalReplies = replies.filter(({ sequence }) => sequence === null)
    if (finalReplies.length > 1) return `request ${id} has two final replies`
  }
  return undefined
}

/** The final check prefers the leader, because any other node may have been removed from the cluster. */
const leaderOf = ({ leaders, nodeIds }: RaftNodes) => leaders()[0] ?? nodeIds[0]!

/** All requests in the leader's state. */
const storedRequests = (cluster: RaftNodes): ReadonlyArray<Request> => {
  const read = cluster.node(leaderOf(cluster)).read((state) => Array.from(state.messages.records()), {
    consistency: "stale"
  })
  return Effect.runSync(Effect.orDie(read))
}
