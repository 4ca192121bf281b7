/**
 * Further callers beside the clients of a plan: a load spike, which arrives at a fixed rate however slowly
 * the cluster answers, workers, which wait for each answer, and holders of leases. Each command is recorded
 * in the history of a workload like any other.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { LogEntry } from "@effect-raft/core/LogEntry"
import * as RaftClientTransport from "@effect-raft/core/RaftClientTransport"
import { fromReason, OutcomeUnknown, type RaftError } from "@effect-raft/core/RaftError"
import {
  clientAttribute,
  Envelope,
  invalidCommand,
  LocalChannel,
  LogIndex,
  type Machine,
  RemoteChannel,
  Session,
  type Tagged
} from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import type { Nodes } from "../cluster/Nodes.ts"
import { makeRng, type Rng } from "../Rng.ts"
import type { Load } from "./Clients.ts"
import type * as Coverage from "./Coverage.ts"
import type { Fault, Plan } from "./Plan.ts"
import * as SessionClients from "./SessionClients.ts"
import { isRead } from "./Workload.ts"

export type Rush = Extract<Fault, { readonly _tag: "Holders" | "Rush" | "Workers" }>

export interface Options {
  /** The callers use the first. */
  readonly loads: ReadonlyArray<Load>
  readonly cluster: Pick<Nodes, "appliedAt" | "appliedIndex" | "hosted" | "leaders" | "local" | "nodeIds">
  readonly plan: Plan
  readonly counters: Coverage.Counters
  /** A promise to callers without a deadline or to holders was broken. */
  readonly onUnmet: (what: string) => void
}

/** Returns the function that starts calls for `millis`, and then waits for the last ones. */
export const make = (options: Options): ((rush: Rush, millis: number) => Effect.Effect<void>) => {
  const { counters, loads, onUnmet, plan } = options
  const [load] = loads
  if (load === undefined) return () => Effect.void
  const rng = makeRng(`${plan.seed}/rush`)
  let nextClient = plan.clients

  const call = (send: Send, timeoutMillis: number | null): Effect.Effect<void> => {
    const client = nextClient++
    const input = drawCommand(load, rng, client)
    if (input === undefined) return Effect.void
    const { machine } = load.internals
    const sent = Effect.try({ try: () => machine.command.encode(input), catch: invalidCommand })
    const recorded = load.recorder.record(Effect.flatMap(sent, send), {
      client,
      input,
      output: ({ index, reply }) => ({ ...machine.decodeReply(input._tag, reply), index }),
      didNotHappen: (error) => error.outcome === "none"
    })
    return Effect.match(Effect.timeout(recorded, timeoutMillis ?? Infinity), {
      onSuccess: () => void (counters.rushCallsAnswered += 1),
      onFailure: (error) => {
        if (error._tag === "TimeoutError") counters.rushCallsAbandoned += 1
        else if (timeoutMillis === null)
          onUnmet(`a command from a caller without a deadline failed: ${error.message}`)
      }
    })
  }

  const renew = (channel: Session.NodeChannel, session: Session.Session, withinMillis: number) =>
    Session.send(channel, { _tag: "KeepAlive", session: session.id, acknowledgedBelow: 1 }).pipe(
      Effect.timeout(withinMillis),
      Effect.match({
        onSuccess: () => void (counters.renewals += 1),
        onFailure: ({ message }) => onUnmet(`a renewal did not succeed within ${withinMillis} ms: ${message}`)
      })
    )

  const start = Effect.fnUntraced(function* (rush: Rush, millis: number) {
    const { machine } = load.internals
    const endMillis = (yield* Clock.currentTimeMillis) + millis
    const isOver = Effect.map(Clock.currentTimeMillis, (nowMillis) => nowMillis >= endMillis)
    const repeat = (step: () => Effect.Effect<void>, restMillis: number) =>
      Effect.repeat(Effect.delay(Effect.suspend(step), rng.within([1, restMillis])), { until: () => isOver })
    const inParallel = <A>(count: number, all: ReadonlyArray<A>, run: (one: A) => Effect.Effect<unknown>) =>
      Effect.forEach(
        Array.from({ length: count }, (_, at) => all[at % all.length]!),
        run,
        { concurrency: "unbounded" }
      )

    const processes = yield* findProcesses(options, machine, rush.at)
    if (rush._tag === "Holders") {
      const holders = yield* Effect.forEach(processes, ({ channel }) =>
        Effect.map(
          Effect.orDie(Session.open(channel())),
          (session) => () => renew(channel(), session, rush.withinMillis)
        )
      )
      return yield* inParallel(rush.count, holders, (step) => repeat(step, 2_000))
    }
    const senders = yield* Effect.forEach(processes, ({ channel, send }) =>
      rush.hasSessions || send === undefined ? withSession(channel, counters) : Effect.succeed(send)
    )
    if (rush._tag === "Workers")
      return yield* inParallel(rush.count, senders, (send) =>
        repeat(() => call(send, rush.timeoutMillis), 10)
      )
    const callers: Array<Fiber.Fiber<void>> = []
    while (callers.length < (rush.perSecond * millis) / 1_000) {
      callers.push(yield* Effect.forkChild(call(rng.oneOf(senders), rush.timeoutMillis)))
      yield* Effect.sleep(1_000 / rush.perSecond)
    }
    return yield* Fiber.joinAll(callers)
  })

  return (rush, millis) =>
    start(rush, millis).pipe(Effect.asVoid, Effect.scoped, Random.withSeed(`${plan.seed}/rush`))
}

/** A workload that offers only reads so many times has no commands. */
const maxDraws = 20

const drawCommand = ({ workload }: Load, rng: Rng, client: number): Tagged | undefined => {
  for (let count = 0; count < maxDraws; count++) {
    const request = workload.next({ rng, client, count, last: undefined })
    if (!isRead(request)) return request
  }
  return undefined
}

type Send = (command: Uint8Array) => Effect.Effect<Reply, RaftError>

interface Reply {
  readonly index: LogIndex.LogIndex
  readonly reply: Uint8Array
}

/** As in an application, the callers of a process share a session. */
const withSession = (channel: () => Session.NodeChannel, counters: Coverage.Counters) =>
  Effect.acquireRelease(
    Effect.sync(() => SessionClients.makeClient(channel, counters, RemoteChannel.defaultTimeoutMillis)),
    ({ end }) => end
  ).pipe(Effect.map(({ propose }): Send => propose))

/** A process with callers. `send` uses no session. */
interface Process {
  readonly channel: () => Session.NodeChannel
  readonly send: Send | undefined
}

const findProcesses = Effect.fnUntraced(function* (
  { cluster }: Options,
  { isDatabase, name }: Machine,
  at: Rush["at"]
): Effect.fn.Return<ReadonlyArray<Process>, never, Scope.Scope> {
  if (at === "client") {
    const channel = yield* connectRemotely(cluster, name)
    // The log of a SQL machine has results and not commands, so only a session can tell the index there.
    return [{ channel: () => channel, send: isDatabase ? undefined : withIndex(cluster, channel) }]
  }
  const [leader = cluster.nodeIds[0]!] = cluster.leaders()
  const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
  return (at === "leader" || followers.length === 0 ? [leader] : followers).map((nodeId) => ({
    channel: () => cluster.hosted(nodeId, name).channel,
    send: (command) => {
      const { machine, node } = cluster.hosted(nodeId, name)
      return LocalChannel.sendWithoutSession(node, machine, command)
    }
  }))
})

const addressOf = (nodeId: NodeId) => `clients:${nodeId}`

/** The attributes by which a node tells the others where its clients connect. */
export const attributesOf = (nodeId: NodeId) => ({ [clientAttribute]: addressOf(nodeId) })

const connectRemotely = Effect.fnUntraced(function* (cluster: Options["cluster"], machineName: string) {
  const services = yield* Layer.build(Layer.fresh(RaftClientTransport.layerMemory))
  const { listen } = Context.get(services, RaftClientTransport.MemoryClients)
  // A node may restart, so its service is looked up for each connection.
  for (const nodeId of cluster.nodeIds)
    yield* listen(addressOf(nodeId), {
      handshake: () => cluster.local(nodeId).clientService.handshake(),
      accept: (accepted) => cluster.local(nodeId).clientService.accept(accepted)
    })
  const endpoints = cluster.nodeIds.map(addressOf)
  return yield* RemoteChannel.make(machineName, { endpoints, clusterName: "test" }).pipe(
    Effect.provideContext(services),
    Effect.orDie
  )
})

/** An entry with the command as a remote client has sent it, before the node added who that client is. */
export const withoutCaller = (entry: LogEntry): LogEntry =>
  entry.kind === "Command" ? { ...entry, payload: Envelope.parse(entry.payload).body } : entry

/**
 * Without a session a remote client does not learn the index of its command, which the checks need. So this
 * looks for the command among the entries that were applied during the call. If it is missing, the oracle
 * reports the index 0.
 */
const withIndex =
  ({ appliedAt, appliedIndex, nodeIds }: Options["cluster"], channel: Session.NodeChannel): Send =>
  (command) => {
    const before = nodeIds.map(appliedIndex).reduce(LogIndex.max)
    return Effect.flatMap(channel.sendCommand(command), (reply) => {
      const found: Array<LogIndex.LogIndex> = []
      let entry = appliedAt(LogIndex.plus(before, 1))
      for (; entry !== undefined; entry = appliedAt(LogIndex.plus(entry.index, 1)))
        if (entry.kind === "Command" && Bytes.Equivalence(withoutCaller(entry).payload, command))
          found.push(entry.index)
      return found.length > 1
        ? Effect.fail(fromReason(new OutcomeUnknown({ detail: "another caller has sent the same command" })))
        : Effect.succeed({ index: found[0] ?? LogIndex.zero, reply })
    })
  }
