/**
 * Support for the tests of overload and throughput. `run` starts a real cluster on virtual time, whose state
 * machine, `CostlyMachine`, has handlers that use up a chosen amount of that time. So a test can overload the
 * cluster without real work, and its measurements do not depend on the host.
 *
 * There are two kinds of load. With `startAtRate`, calls start at a fixed rate, however slow the cluster is.
 * With `runCallers`, each caller waits for one answer before it makes its next call.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import type { NodeId } from "../../src/internal/raft/model/NodeId.ts"
import { clientAttribute } from "../../src/internal/service/server/ClientService.ts"
import type { AnyRaftError } from "../../src/RaftError.ts"
import * as StateMachine from "../../src/StateMachine.ts"
import { addressOf, type RemoteAccess, remoteAccessTo } from "./ClientTest.ts"

/**
 * The run in progress. It is global because the handlers of `CostlyMachine`, which are defined once, need it.
 */
let currentRun: {
  /** The virtual clock. It is `undefined` until the runtime has been created. */
  clock: { nowMillis: number } | undefined
  /** The ids of the calls whose handler has run on some node. */
  readonly applied: Set<number>
}

/**
 * Simulates a handler that computes for `millis`, by moving the clock. All nodes share that clock, so only
 * the first node to run the call `id` spends the time, as if the nodes worked in parallel.
 */
const spendTime = (id: number, millis: number): void => {
  const { applied, clock } = currentRun
  if (!applied.has(id) && clock !== undefined) clock.nowMillis += millis
  applied.add(id)
}

/** A call's unique id, how long its handler takes, and the size of its reply if it is a command. */
const payload = { id: Schema.Int, millis: Schema.Finite, replyBytes: Schema.Int }
const apply = (count: number, { id, millis, replyBytes }: Schema.Struct.Type<typeof payload>) => {
  spendTime(id, millis)
  return { state: count + 1, success: "x".repeat(replyBytes) }
}

/** A state machine whose calls cost what their payload says. Its state counts the commands that did work. */
export class CostlyMachine extends StateMachine.Service<CostlyMachine>()("test/Mill", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Work: { payload, success: Schema.String, apply },
    /** Like `Work`, with a text that makes the command as large as a test needs. */
    Store: { payload: { ...payload, text: Schema.String }, success: Schema.String, apply },
    /** Like `Work`, but it counts as the renewal of a lease, so it need not wait behind other commands. */
    Renew: { payload, success: Schema.String, renewsLease: true, apply },
    /** Schedules `count` timers that run `command` in one second. Their ids count up from `id`. */
    Schedule: {
      payload: { ...payload, count: Schema.Int, command: Schema.Literals(["Work", "Renew"]) },
      apply: (state, { command, count, ...work }, meta) => {
        for (let i = 0; i < count; i++) meta.schedule(command, { ...work, id: work.id + i }, { after: 1000 })
        return { state }
      }
    }
  },
  queries: {
    Count: {
      payload,
      success: Schema.Int,
      read: (count, { id, millis }) => {
        spendTime(id, millis)
        return count
      }
    }
  }
}) {}

/** What a scenario gets: a cluster that has elected a leader, and records of what has happened in it. */
export interface World {
  readonly cluster: TestCluster.ClusterOf<typeof CostlyMachine>
  readonly remote: RemoteAccess<CostlyMachine["Service"]>
  readonly leader: NodeId
  readonly follower: NodeId
  /** The ids of the commands and queries that have run. */
  readonly applied: ReadonlySet<number>
  /** The warnings that have been logged. The array grows. */
  readonly warnings: ReadonlyArray<string>
}

/**
 * Runs a scenario on three nodes, and returns its result or throws its error. By default, each message
 * between the nodes takes 1 ms. The whole run is one synchronous call, in which the time passes by itself
 * whenever all fibers wait.
 */
export const run = <A, E>(
  scenario: (world: World) => Effect.Effect<A, E, Scope.Scope>,
  {
    seed = "rush",
    ...options
  }: Partial<Pick<TestCluster.Options, "config" | "network">> & { seed?: string } = {}
): A => {
  currentRun = { clock: undefined, applied: new Set() }
  const warnings: Array<string> = []
  const logs = LogCapture.make({
    onEntry: ({ level, text }) => {
      if (level === "Warn") warnings.push(text)
    }
  })
  const program = Effect.gen(function* () {
    const cluster = yield* TestCluster.make(CostlyMachine, {
      size: 3,
      seed,
      trace: false,
      network: LinkFaults.resolve({ requestDelay: [1, 1], replyDelay: [1, 1], inOrder: true }),
      attributesOf: (nodeId) => ({ [clientAttribute]: addressOf(nodeId) }),
      ...options
    })
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    const remote = yield* remoteAccessTo(CostlyMachine, cluster)
    // Let the cluster settle after its election.
    yield* Effect.sleep(200)
    return yield* Effect.scoped(
      scenario({ cluster, remote, leader, follower, applied: currentRun.applied, warnings })
    )
  }).pipe(
    Effect.scoped,
    Effect.provide(logs.layer),
    // Each run has its own metrics, so that its counters start at zero.
    Effect.provideService(Metric.MetricRegistry, new Map())
  )

  const execution = VirtualRuntime.start(program, { seed })
  currentRun.clock = execution
  while (execution.exit === undefined) {
    const hasProgressed = execution.step()
    if (!hasProgressed) break
  }
  const exit = execution.exit ?? Exit.die(new VirtualRuntime.Stuck(execution.nowMillis))
  if (Exit.isFailure(exit)) throw Cause.squash(exit.cause)
  return exit.value
}

/** Makes one call to the cluster, with this `id` in its payload. */
export type Call = (id: number) => Effect.Effect<unknown, AnyRaftError>

/** How one call has ended. */
export interface Result {
  readonly id: number
  readonly tookMillis: number
  /** "Answered", "GaveUp" if the caller's timeout has passed, or else the tag of the error's reason. */
  readonly end: string
  /** Whether the call has failed with an error that promises that it was not applied. */
  readonly hadNoEffect: boolean
}

/**
 * The id of the latest call of `timed`. These ids are positive, so tests can use negative ones for timers.
 */
let lastId = 0

/** Makes one call with a new id, and measures it. The caller gives up after `timeoutMillis`. */
export const timed = Effect.fnUntraced(function* (
  call: Call,
  timeoutMillis: number = Number.POSITIVE_INFINITY
) {
  lastId += 1
  const id = lastId
  const beganMillis = yield* Clock.currentTimeMillis
  const ended = yield* Effect.match(call(id), {
    onSuccess: () => ({ end: "Answered", hadNoEffect: false }),
    onFailure: (error) => ({ end: error.reason._tag, hadNoEffect: error.outcome === "none" })
  }).pipe(
    Effect.timeoutOrElse({
      duration: timeoutMillis,
      orElse: () => Effect.succeed({ end: "GaveUp", hadNoEffect: false })
    })
  )
  return { id, tookMillis: (yield* Clock.currentTimeMillis) - beganMillis, ...ended } satisfies Result
})

/**
 * Starts calls at a fixed rate, whether or not the earlier ones have ended. It returns as soon as it has
 * started the last one. Its `results` waits until all have ended.
 */
export const startAtRate = Effect.fnUntraced(function* (
  call: Call,
  { timeoutMillis, perSecond, seconds }: { perSecond: number; seconds: number; timeoutMillis?: number }
) {
  const beganMillis = yield* Clock.currentTimeMillis
  const fibers: Array<Fiber.Fiber<Result>> = []
  while (fibers.length < perSecond * seconds) {
    const dueMillis = beganMillis + (1000 * fibers.length) / perSecond
    const waitMillis = dueMillis - (yield* Clock.currentTimeMillis)
    if (waitMillis > 0) yield* Effect.sleep(waitMillis)
    fibers.push(yield* Effect.forkScoped(timed(call, timeoutMillis), { startImmediately: true }))
  }
  return { results: Fiber.joinAll(fibers) }
})

/** Runs `callers` concurrent callers, each of which makes `rounds` calls, one after the other. */
export const runCallers = (
  call: Call,
  callers: number,
  rounds: number
): Effect.Effect<ReadonlyArray<Result>> => {
  const oneCaller = Effect.replicateEffect(timed(call), rounds)
  const allCallers = Effect.replicateEffect(oneCaller, callers, { concurrency: "unbounded" })
  return Effect.map(allCallers, (resultsByCaller) => resultsByCaller.flat())
}

/** How many calls have ended in each way, such as `{ Answered: 90, GaveUp: 10 }`. */
export const countByEnd = (results: ReadonlyArray<Result>): Record<string, number> => {
  const counts: Record<string, number> = {}
  for (const { end } of results) counts[end] = (counts[end] ?? 0) + 1
  return counts
}
