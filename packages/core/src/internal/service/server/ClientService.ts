/**
 * Processes the requests of remote clients.
 *
 * A connection checks each batch of requests against its limit and the client's role, and passes them on by kind: to
 * ClientCommands, ClientQueries and ClientStreams. It answers only the question for the leader itself.
 *
 * Requests are not forwarded: a node that is not the leader redirects the client. While there is no leader, they wait
 * for a short time (see AwaitLeader). When a client abandons a request or disconnects, what still waits is dropped, and
 * commands that are in the log remain there.
 */
import * as Effect from "effect/Effect"
import {
  type AwaitLeaderRequest,
  type RaftClientService,
  type ClientRequest,
  isStreamRequest,
  neededRoles,
  type QueryConsistency,
  type QueryRequest,
  type AcceptedConnection,
  type AcceptOptions
} from "../ports/RaftClientTransport.ts"
import { anonymous, type Caller } from "../../../Caller.ts"
import * as CertificateRole from "../../../CertificateRole.ts"
import { Forbidden, Overloaded } from "../../../RaftError.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import * as Sender from "../../machines/model/Sender.ts"
import { until } from "../../util/Condition.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import type { Replica } from "../../machines/replica/Replica.ts"
import type { RunningNode } from "../node/RunningNode.ts"
import * as AwaitLeader from "./AwaitLeader.ts"
import * as ClientGuard from "./ClientGuard.ts"
import type { ClientStreams, ConnectionStreams } from "./ClientStreams.ts"
import * as DefectLog from "./DefectLog.ts"
import { type CheckedRequest, ClientCommands, type SharedByCommands } from "./ClientCommands.ts"
import { ClientQueries, type SharedByQueries } from "./ClientQueries.ts"
import { PendingRequests, type ServedClient } from "./PendingRequests.ts"

/** The attribute by which a node tells its peers the address at which its clients connect. */
export const clientAttribute = "client"

/** Adds the address for clients to the attributes of a node, unless they contain one. */
export const withAddress = <Options extends { readonly attributes: Readonly<Record<string, string>> }>(
  options: Options,
  address: string | null
): Options =>
  address === null
    ? options
    : { ...options, attributes: { [clientAttribute]: address, ...options.attributes } }

/** Pending queries for the leader on one connection. All of them are checked whenever the node's state changes. */
const maxLeaderQueries = 16

/** What the connections of a node share. */
interface Shared extends SharedByCommands, SharedByQueries {
  readonly streams: ClientStreams
  readonly logDefect: DefectLog.DefectLog
}

/** The current leader and its address for clients. */
interface KnownLeader {
  readonly leader: NodeId
  /** `null` if this node is the leader. */
  readonly at: string | null
}

/** `undefined` if there is no leader, or if its address is not known. */
const knownLeader = (node: RunningNode): KnownLeader | undefined => {
  // The state of a stopped node does not change any more, and may still be that of a leader.
  if (node.stopped() !== undefined || AwaitLeader.isLeaderUnknown(node)) return undefined
  const leader = NodeState.leaderOf(node.state())
  if (leader === null) return undefined
  if (leader === node.state().self) return { leader, at: null }
  const at = node.attributesOf(leader)[clientAttribute]
  return at === undefined ? undefined : { leader, at }
}

export const make = (node: RunningNode, streams: ClientStreams): RaftClientService["Service"] => {
  const machineNames = node.replicas.listed.map(({ machine }) => machine.name)
  const { config, owner } = node
  const { clusterName, groupId, nodeId } = owner
  const shared: Shared = {
    awaitLeader: AwaitLeader.make(node),
    streams,
    logDefect: DefectLog.make(node),
    queryBytes: 0,
    bytesAwaitingSwitch: 0
  }
  return {
    handshake: () => ({
      clusterName,
      clusterId: node.clusterId(),
      groupId,
      machineNames,
      nodeId,
      maxClientRequests: config.maxClientRequests,
      maxCommandBytes: config.maxCommandBytes,
      leaderAt: knownLeader(node)?.at ?? null
    }),
    accept: (client) => {
      const replica = node.replicas.listed[machineNames.indexOf(client.machineName)]
      if (replica === undefined)
        throw new Error(
          `this node has no state machine ${client.machineName}; check the client's hello with checkHello first`
        )
      return new ServedConnection(node, replica, client, shared)
    }
  }
}

/** An application's login may return a caller without a role. That must not lift the limits of the client's certificate. */
const toCaller = ({ caller = anonymous, role }: AcceptOptions): Caller =>
  caller.role !== undefined || role === undefined || role === "node" ? caller : { ...caller, role }

class ServedConnection implements AcceptedConnection {
  private readonly node: RunningNode
  private readonly replica: Replica
  private readonly client: AcceptOptions
  private readonly identity: Caller
  private readonly pending: PendingRequests
  private readonly commands: ClientCommands
  private readonly queries: ClientQueries
  private readonly streams: ConnectionStreams
  private leaderQueries = 0

  constructor(node: RunningNode, replica: Replica, client: AcceptOptions, shared: Shared) {
    const { hasGuard, needsCaller } = replica.machine
    const identity = toCaller(client)
    const isNamed = identity.id !== null || identity.kind === "web"
    const caller = (hasGuard || isNamed) && Sender.isChecked(identity) ? identity : undefined
    const sender = needsCaller || isNamed ? caller : undefined
    const pending = new PendingRequests(node, client, shared.logDefect, () => knownLeader(node)?.at ?? null)
    const served: ServedClient = { node, replica, client, identity, caller, sender, pending }
    this.node = node
    this.replica = replica
    this.client = client
    this.identity = identity
    this.pending = pending
    this.commands = new ClientCommands(served, shared)
    this.queries = new ClientQueries(served, shared)
    this.streams = shared.streams.accept(client, node.subscribeTo(replica), (reason) =>
      pending.onFailure(reason)
    )
  }

  take(requests: ReadonlyArray<ClientRequest>): void {
    const { maxClientRequests } = this.node.config
    const { role } = this.client
    const queries: Record<QueryConsistency, Array<QueryRequest>> = { stale: [], linearizable: [] }
    const commands: Array<CheckedRequest> = []
    const abandoned: Array<number> = []
    this.pending.firstMalformedMillis = undefined
    this.pending.batchRefusal = undefined
    for (const request of requests) {
      if (isStreamRequest(request)) {
        const gate = this.node.migrationGate
        const signed = Sender.isChecked(this.identity)
          ? ClientGuard.withCaller(request, this.identity)
          : request
        this.streams.take(signed, gate.pending === this.replica ? gate.refusal() : this.pending.batchRefusal)
        continue
      }
      if (request._tag === "Abandon") {
        // The request may be in this batch.
        abandoned.push(request.id)
        continue
      }
      this.pending.inFlight += 1
      if (this.pending.inFlight > maxClientRequests) {
        this.pending.refuse(
          request.id,
          new Overloaded({ bound: "maxClientRequests", limit: maxClientRequests })
        )
      } else if (role !== undefined && !CertificateRole.includes(role, neededRoles[request._tag])) {
        this.pending.failed(request.id, new Forbidden({ role, needed: neededRoles[request._tag] }))
      } else if (request._tag === "AwaitLeader") {
        this.awaitLeader(request)
      } else if (request._tag !== "Query") {
        this.commands.admit(request, commands)
      } else {
        queries[request.consistency].push(request)
      }
    }
    this.commands.proposeAll(commands)
    this.queries.take(queries.stale)
    this.queries.take(queries.linearizable)
    for (const id of abandoned) this.pending.waiting.get(id)?.()
  }

  end(): void {
    this.pending.end()
    this.streams.closeAll()
  }

  resume(): void {
    this.streams.resume()
    this.queries.writable.openUnsafe()
  }

  private awaitLeader({ id, otherThan }: AwaitLeaderRequest): void {
    if (this.leaderQueries >= maxLeaderQueries)
      return this.pending.failed(id, new Overloaded({ bound: "maxLeaderQueries", limit: maxLeaderQueries }))
    const { node } = this
    const isAnswered = () =>
      node.stopped() !== undefined || (knownLeader(node)?.leader ?? otherThan) !== otherThan
    this.leaderQueries += 1
    return this.pending.fork(
      Effect.map(until(node.status, isAnswered), () => {
        this.leaderQueries -= 1
        const stopped = node.stopped()
        if (stopped === undefined) this.pending.done(id, utf8.encode(knownLeader(node)?.at ?? ""))
        else this.pending.failed(id, stopped)
      })
    )
  }
}

const utf8 = new TextEncoder()
