/**
 * A rush: callers that arrive at a fixed rate, however slowly the cluster answers, and give up after a while. Each sends one
 * command of a workload, and is recorded in its history like any other client.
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
  type Session,
  type Tagged
} from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import type { Nodes } from "../cluster/Nodes.ts"
import { makeRng, type Rng } from "../network/LinkFaults.ts"
import type { Load } from "./Clients.ts"
import type * as Coverage from "./Coverage.ts"
import type { Fault, Plan } from "./Plan.ts"
import * as SessionClients from "./SessionClients.ts"
import { isRead } from "./Workload.ts"

export type Rush = Extract<Fault, { readonly _tag: "Rush" }>

export interface Options {
  /** The callers use the first. */
  readonly loads: ReadonlyArray<Load>
  readonly cluster: Pick<Nodes, "appliedAt" | "appliedIndex" | "hosted" | "leaders" | "local" | "nodeIds">
  readonly plan: Plan
  readonly counters: Coverage.Counters
}

/** Returns the function that runs a rush for `millis`, and then waits for its last callers. */
export const make = (options: Options): ((rush: Rush, millis: number) => Effect.Effect<void>) => {
  const { counters, loads, plan } = options
  const [load] = loads
  if (load === undefined) return () => Effect.void
  const rng = makeRng(`${plan.seed}/rush`)
  let nextClient = plan.clients

  const call = (send: Send, patienceMillis: number): Effect.Effect<void> => {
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
    return Effect.match(Effect.timeout(recorded, patienceMillis), {
      onSuccess: () => void (counters.rushCallsAnswered += 1),
      onFailure: (error) => {
        if (error._tag === "TimeoutError") counters.rushCallsAbandoned += 1
        else if (error.reason._tag === "Overloaded") counters.rushCallsRefused += 1
      }
    })
  }

  return (rush, millis) =>
    Effect.gen(function* () {
      const senders = yield* connect(options, load.internals.machine, rush)
      const callers: Array<Fiber.Fiber<void>> = []
      while (callers.length < (rush.perSecond * millis) / 1_000) {
        callers.push(yield* Effect.forkChild(call(rng.oneOf(senders), rush.patienceMillis)))
        yield* Effect.sleep(1_000 / rush.perSecond)
      }
      yield* Fiber.joinAll(callers)
    }).pipe(Effect.scoped, Random.withSeed(`${plan.seed}/rush`))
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

/** One `Send` for each process whose callers rush. As in an application, the callers of a process share a session. */
const connect = Effect.fnUntraced(function* (
  { cluster, counters }: Options,
  { kind, name }: Machine,
  { at, hasSessions }: Rush
) {
  const withSession = (select: () => Session.NodeChannel): Effect.Effect<Send, never, Scope.Scope> =>
    Effect.acquireRelease(
      Effect.sync(() => SessionClients.makeClient(select, counters)),
      ({ end }) => end
    ).pipe(Effect.map(({ propose }) => propose))

  if (at === "client") {
    const channel = yield* connectRemotely(cluster, name)
    // The log of a SQL machine has results and not commands, so only a session can tell the index there.
    return [hasSessions || kind === "Disk" ? yield* withSession(() => channel) : withIndex(cluster, channel)]
  }
  const [leader = cluster.nodeIds[0]!] = cluster.leaders()
  const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
  return yield* Effect.forEach(at === "leader" || followers.length === 0 ? [leader] : followers, (nodeId) =>
    hasSessions
      ? withSession(() => cluster.hosted(nodeId, name).channel)
      : Effect.succeed<Send>((command) => {
          const { machine, node } = cluster.hosted(nodeId, name)
          return LocalChannel.proposeCommand(node, machine, command)
        })
  )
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
 * Without a session a remote client does not learn the index of its command, which the checks need. So this looks for the
 * command among the entries that were applied during the call. If it is missing, the oracle reports the index 0.
 */
const withIndex =
  ({ appliedAt, appliedIndex, nodeIds }: Options["cluster"], channel: Session.NodeChannel): Send =>
  (command) => {
    const before = nodeIds.map(appliedIndex).reduce(LogIndex.max)
    return Effect.flatMap(channel.propose(command), (reply) => {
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
