/**
 * A cluster on virtual time whose handlers take time, and callers that arrive at a fixed rate or wait for
 * their turn.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type { NodeId } from "../../src/internal/raft/model/NodeId.ts"
import { clientAttribute } from "../../src/internal/service/server/ClientService.ts"
import type { AnyRaftError } from "../../src/RaftError.ts"
import * as StateMachine from "../../src/StateMachine.ts"
import { addressOf, type RemoteAccess, remoteAccessTo } from "./ClientTest.ts"

/** The run in progress. A handler moves its clock. */
let current: { clock: { nowMillis: number } | undefined; readonly applied: Set<number> }

/**
 * All nodes share one clock, so only the first one to apply a command spends the time, as if they worked in
 * parallel.
 */
const work = (id: number, millis: number): void => {
  if (!current.applied.has(id) && current.clock !== undefined) current.clock.nowMillis += millis
  current.applied.add(id)
}

const payload = { id: Schema.Int, millis: Schema.Finite, replyBytes: Schema.Int }
const apply = (count: number, { id, millis, replyBytes }: Schema.Struct.Type<typeof payload>) => {
  work(id, millis)
  return { state: count + 1, success: "x".repeat(replyBytes) }
}

export class Mill extends StateMachine.Service<Mill>()("test/Mill", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Work: { payload, success: Schema.String, apply },
    Store: { payload: { ...payload, text: Schema.String }, success: Schema.String, apply },
    Renew: { payload, success: Schema.String, renewsLease: true, apply },
    Schedule: {
      payload: { ...payload, count: Schema.Int, command: Schema.Literals(["Work", "Renew"]) },
      apply: (state, { command, count, ...work }, meta) => {
        for (let i = 0; i < count; i++) meta.schedule(command, { ...work, id: work.id + i }, { after: 1000 })
        return { state }
      }
    }
  },
  queries: {
    Count: { payload, success: Schema.Int, read: (count, { id, millis }) => (work(id, millis), count) }
  }
}) {}

export interface World {
  readonly cluster: TestCluster.ClusterOf<typeof Mill>
  readonly remote: RemoteAccess<Mill["Service"]>
  readonly leader: NodeId
  readonly follower: NodeId
  /** The ids of the commands and queries that have run. */
  readonly applied: ReadonlySet<number>
  readonly warnings: ReadonlyArray<string>
}

/** Runs a scenario on three nodes, and returns its result. */
export const run = <A, E>(
  scenario: (world: World) => Effect.Effect<A, E, Scope.Scope>,
  {
    seed = "rush",
    ...options
  }: Partial<Pick<TestCluster.Options, "config" | "network">> & { seed?: string } = {}
): A => {
  current = { clock: undefined, applied: new Set() }
  const warnings: Array<string> = []
  const logger = Logger.make(({ logLevel, message }) => logLevel === "Warn" && warnings.push(String(message)))
  const program = Effect.gen(function* () {
    const cluster = yield* TestCluster.make(Mill, {
      size: 3,
      seed,
      trace: false,
      network: LinkFaults.resolve({ requestDelay: [1, 1], replyDelay: [1, 1], inOrder: true }),
      attributesOf: (nodeId) => ({ [clientAttribute]: addressOf(nodeId) }),
      ...options
    })
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    const remote = yield* remoteAccessTo(Mill, cluster)
    yield* Effect.sleep(200)
    return yield* Effect.scoped(
      scenario({ cluster, remote, leader, follower, applied: current.applied, warnings })
    )
  }).pipe(
    Effect.scoped,
    Effect.provide(Logger.layer([logger])),
    Effect.provideService(Metric.MetricRegistry, new Map())
  )
  const execution = (current.clock = VirtualRuntime.start(program, { seed }))
  while (execution.exit === undefined && execution.step());
  const exit = execution.exit ?? Exit.die(new VirtualRuntime.Stuck(execution.nowMillis))
  if (Exit.isFailure(exit)) throw Cause.squash(exit.cause)
  return exit.value
}

export type Call = (id: number) => Effect.Effect<unknown, AnyRaftError>

export interface Result {
  readonly id: number
  readonly tookMillis: number
  /** "Answered", "GaveUp", or the reason of the error. */
  readonly end: string
  readonly hadNoEffect: boolean
}

let lastId = 0

export const timed = Effect.fnUntraced(function* (
  call: Call,
  timeoutMillis: number = Number.POSITIVE_INFINITY
) {
  const id = ++lastId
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
 * Starts calls at a fixed rate, whatever becomes of them. Ends after the last start, with an effect that
 * waits for their results.
 */
export const arrive = Effect.fnUntraced(function* (
  call: Call,
  { timeoutMillis, perSecond, seconds }: { perSecond: number; seconds: number; timeoutMillis?: number }
) {
  const beganMillis = yield* Clock.currentTimeMillis
  const fibers: Array<Fiber.Fiber<Result>> = []
  while (fibers.length < perSecond * seconds) {
    const waitMillis = beganMillis + (1000 * fibers.length) / perSecond - (yield* Clock.currentTimeMillis)
    if (waitMillis > 0) yield* Effect.sleep(waitMillis)
    fibers.push(yield* Effect.forkScoped(timed(call, timeoutMillis), { startImmediately: true }))
  }
  return { results: Fiber.joinAll(fibers) }
})

/** Each of the callers makes its calls one after the other. */
export const takeTurns = (
  call: Call,
  callers: number,
  rounds: number
): Effect.Effect<ReadonlyArray<Result>> =>
  Effect.map(
    Effect.replicateEffect(Effect.replicateEffect(timed(call), rounds), callers, {
      concurrency: "unbounded"
    }),
    (results) => results.flat()
  )

/** How many calls have ended in each way. */
export const tally = (results: ReadonlyArray<Result>): Record<string, number> => {
  const counts: Record<string, number> = {}
  for (const { end } of results) counts[end] = (counts[end] ?? 0) + 1
  return counts
}
