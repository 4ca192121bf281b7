/**
 * Processes the requests of remote clients.
 *
 * The commands of a batch share a fiber, which ends with the connection, but each has its own outcome. The linearizable
 * queries of a batch share another, and wait for one quorum round, which is sufficient because they arrived before it
 * began (thesis, section 6.4).
 *
 * Requests are not forwarded: a node that is not the leader redirects the client. While there is no leader, they wait
 * for a short time (see AwaitLeader). When a client abandons a request or disconnects, what still waits is dropped, and
 * commands that are in the log remain there.
 */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import { withoutStack } from "../../util/ErrorText.ts"
import { invalidQuery } from "../../machines/sessions/Channel.ts"
import type { AppliedState } from "../../machines/model/AppliedState.ts"
import {
  type AwaitLeaderRequest,
  type RaftClientService,
  type ClientRequest,
  checkSize,
  isStreamRequest,
  neededRoles,
  type ProposalRequest,
  type QueryConsistency,
  type QueryRequest,
  type AcceptedConnection,
  type AcceptOptions
} from "../ports/RaftClientTransport.ts"
import { anonymous, type Caller } from "../../../Caller.ts"
import * as CertificateRole from "../../../CertificateRole.ts"
import {
  Forbidden,
  InvalidCommand,
  OutcomeUnknown,
  Overloaded,
  type RaftErrorReason,
  ShuttingDown
} from "../../../RaftError.ts"
import { callerGaveUp } from "../../raft/calls/ProposalQueue.ts"
import type { Applied, Outcome, Proposal } from "../../raft/calls/Proposals.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import * as Envelope from "../../machines/model/Envelope.ts"
import * as Sender from "../../machines/model/Sender.ts"
import { until } from "../../util/Condition.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import * as Spans from "../../raft/model/Spans.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import type { Replica } from "../../machines/replica/Replica.ts"
import { encodeApplied } from "../../machines/replica/Replies.ts"
import type { RunningNode } from "../node/RunningNode.ts"
import type { Reply } from "../../machines/sessions/EntryResult.ts"
import * as SessionRecord from "../../machines/sessions/SessionRecord.ts"
import * as AwaitLeader from "./AwaitLeader.ts"
import { awaitVersion } from "./AwaitVersion.ts"
import * as ClientGuard from "./ClientGuard.ts"
import type { ClientStreams, ConnectionStreams } from "./ClientStreams.ts"
import * as DefectLog from "./DefectLog.ts"
import type { Machine } from "../../machines/definition/Machine.ts"
import { SlowQuery } from "../../machines/model/SlowQuery.ts"
import * as Requests from "../../machines/live/Requests.ts"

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

/**
 * How long a batch may go on with malformed requests. Its further commands and subscriptions then fail with `Overloaded`.
 * A batch is decoded without a pause, and eleven bytes that announce an array of a million items take milliseconds.
 */
const maxMalformedMillis = 50

/**
 * The pending queries of all connections take at most `maxUncommittedBytes`. Each connection may have this much in any
 * case, so that one that does not read its answers cannot lock the others out.
 */
const reservedQueryBytes = 64 * 1024

/** What the connections of a node share. */
interface Shared {
  readonly awaitLeader: AwaitLeader.AwaitLeader
  readonly streams: ClientStreams
  readonly logDefect: DefectLog.DefectLog
  queryBytes: number
  /** The commands that wait for a new version. They take at most `maxUncommittedBytes`. */
  bytesAwaitingSwitch: number
}

/** A request that has passed the checks, and its entry. */
interface CheckedRequest {
  readonly id: number
  readonly proposal: Proposal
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
  /** The identity, unless the client is a node, or an anonymous operator whom nothing can refuse. */
  private readonly caller: Caller | undefined
  /** The caller if the machine needs it in the log. */
  private readonly sender: Caller | undefined
  private readonly shared: Shared
  /** The fibers of the pending requests end with it. */
  private readonly scope = Scope.makeUnsafe()
  private leaderQueries = 0
  /** Closed while the client has not received earlier answers. */
  private readonly writable = Latch.makeUnsafe(true)
  /** The size of the pending queries. */
  private queryBytes = 0
  private readonly streams: ConnectionStreams
  /** The requests that have had to wait, with the functions that drop them. */
  private readonly waiting = new Map<number, () => void>()
  private inFlight = 0
  private hasEnded = false
  /** When the first malformed request of the current batch was refused. */
  private firstMalformedMillis: number | undefined
  /** Why the rest of the current batch is not decoded. */
  private batchRefusal: Overloaded | undefined

  constructor(node: RunningNode, replica: Replica, client: AcceptOptions, shared: Shared) {
    this.node = node
    this.replica = replica
    this.client = client
    const { hasGuard, needsCaller } = replica.machine
    this.identity = toCaller(client)
    const isNamed = this.identity.id !== null || this.identity.kind === "web"
    this.caller = (hasGuard || isNamed) && Sender.isChecked(this.identity) ? this.identity : undefined
    this.sender = needsCaller || isNamed ? this.caller : undefined
    this.shared = shared
    this.streams = shared.streams.accept(client, node.subscribeTo(replica), (reason) =>
      this.onFailure(reason)
    )
  }

  take(requests: ReadonlyArray<ClientRequest>): void {
    const { maxClientRequests } = this.node.config
    const { role } = this.client
    const queries: Record<QueryConsistency, Array<QueryRequest>> = { stale: [], linearizable: [] }
    const commands: Array<CheckedRequest> = []
    const abandoned: Array<number> = []
    this.firstMalformedMillis = undefined
    this.batchRefusal = undefined
    for (const request of requests) {
      if (isStreamRequest(request)) {
        const { pending, refusal } = this.node.migrationGate
        const signed = Sender.isChecked(this.identity)
          ? ClientGuard.withCaller(request, this.identity)
          : request
        this.streams.take(signed, pending === this.replica ? refusal() : this.batchRefusal)
        continue
      }
      if (request._tag === "Abandon") {
        // The request may be in this batch.
        abandoned.push(request.id)
        continue
      }
      this.inFlight += 1
      if (this.inFlight > maxClientRequests) {
        this.refuse(request.id, new Overloaded({ bound: "maxClientRequests", limit: maxClientRequests }))
      } else if (role !== undefined && !CertificateRole.includes(role, neededRoles[request._tag])) {
        this.failed(request.id, new Forbidden({ role, needed: neededRoles[request._tag] }))
      } else if (request._tag === "AwaitLeader") {
        this.awaitLeader(request)
      } else if (request._tag !== "Query") {
        this.admit(request, commands)
      } else {
        queries[request.consistency].push(request)
      }
    }
    this.proposeAll(commands)
    this.query(queries.stale)
    this.query(queries.linearizable)
    for (const id of abandoned) this.waiting.get(id)?.()
  }

  end(): void {
    this.hasEnded = true
    this.node.runFork(Scope.close(this.scope, Exit.void))
    this.streams.closeAll()
  }

  private fork(effect: Effect.Effect<void>): void {
    Fiber.runIn(this.node.runFork(effect), this.scope)
  }

  // --- commands ---------------------------------------------------------------------------------------

  /** Adds a valid request to `batch`, unless it needs a fiber of its own: for its span, to fail fast, or to confirm a denial. */
  private admit(request: ProposalRequest, batch: Array<CheckedRequest>): void {
    const { node } = this
    const { failFast, id, traceParent } = request
    const signed = this.sender === undefined ? request : ClientGuard.withCaller(request, this.sender)
    const onWait = (abandon: () => void) => void this.waiting.set(id, abandon)
    const proposal = this.batchRefusal ?? toProposal(signed, node, this.replica, this.sender, onWait)
    if ("_tag" in proposal)
      return proposal._tag === "VersionNotActive"
        ? this.admitAfterSwitch(request, proposal)
        : this.failed(id, proposal)
    const needsCheck =
      this.caller !== undefined ||
      (ClientGuard.parseCommand(request)?.caller !== undefined && Sender.isChecked(this.identity))
    const authorized = needsCheck
      ? ClientGuard.checkProposal(node, this.replica, this.identity, request)
      : undefined
    if (authorized === undefined && traceParent === undefined && failFast !== true)
      return void batch.push({ id, proposal })

    // Earlier commands first, so that the log has them in the order of their arrival.
    this.proposeAll(batch.splice(0))
    const proposed = node.propose(proposal, Spans.fromTraceParent(traceParent))
    this.awaitOne(
      { id, proposal },
      authorized === undefined ? proposed : Effect.andThen(authorized, proposed),
      failFast
    )
  }

  private admitAfterSwitch(request: ProposalRequest, refusal: RaftErrorReason): void {
    const { node, shared } = this
    const bytes = sizeOf(request)
    if (shared.bytesAwaitingSwitch + bytes > node.config.maxUncommittedBytes)
      return this.failed(request.id, refusal)
    shared.bytesAwaitingSwitch += bytes
    const switched = Effect.ensuring(
      awaitVersion(node, this.replica, refusal),
      Effect.sync(() => (shared.bytesAwaitingSwitch -= bytes))
    )
    this.fork(
      Effect.match(request.failFast === true ? node.reachability.failFast(switched) : switched, {
        onSuccess: () => {
          const batch: Array<CheckedRequest> = []
          this.admit(request, batch)
          this.proposeAll(batch)
        },
        onFailure: (reason) => this.failed(request.id, reason)
      })
    )
  }

  private awaitOne(
    command: CheckedRequest,
    proposed: Effect.Effect<Applied<Reply>, RaftErrorReason>,
    failFast = false
  ): void {
    const { node, shared } = this
    const bytes = command.proposal.payload.byteLength
    const answered = failFast
      ? node.reachability.failFast(shared.awaitLeader(afterTransfer(node, proposed), bytes))
      : shared.awaitLeader(proposed, bytes)
    this.fork(
      Effect.match(answered, {
        onSuccess: (applied) => this.reply(command, applied),
        onFailure: (reason) => this.failed(command.id, reason)
      })
    )
  }

  /** Proposes commands in one fiber. Those that fail with `NotLeader` are not in the log, and may wait for a leader. */
  private proposeAll(commands: ReadonlyArray<CheckedRequest>): void {
    const { node } = this
    if (commands.length === 0) return
    if (commands.length === 1) return this.awaitOne(commands[0]!, node.propose(commands[0]!.proposal))
    let unanswered = commands
    const attempt = Effect.suspend(() => {
      const proposed = unanswered
      const rejected: Array<CheckedRequest> = []
      let notLeader: Effect.Effect<void, RaftErrorReason> = Effect.void
      const report = (position: number, outcome: Outcome<Reply>): void => {
        const command = proposed[position]!
        if (Exit.isSuccess(outcome)) return this.reply(command, outcome.value)
        const reason = Cause.squash(outcome.cause) as RaftErrorReason
        if (reason._tag !== "NotLeader") return this.failed(command.id, reason)
        rejected.push(command)
        notLeader = Effect.fail(reason)
      }
      unanswered = rejected
      const entries = proposed.map(({ proposal }) => proposal)
      return Effect.flatMap(node.proposeAll(entries, report), () => notLeader)
    })
    const bytes = commands.reduce((sum, { proposal }) => sum + proposal.payload.byteLength, 0)
    const failUnanswered = (reason: RaftErrorReason) =>
      Effect.sync(() => {
        for (const { id } of unanswered) this.failed(id, reason)
        unanswered = []
      })
    this.fork(
      this.shared.awaitLeader(attempt, bytes).pipe(
        Effect.catch(failUnanswered),
        Effect.onInterrupt(() => failUnanswered(node.stopped() ?? new ShuttingDown()))
      )
    )
  }

  private reply({ id }: CheckedRequest, applied: Applied<Reply>): void {
    if (this.client.admitReply?.(0) === false) return this.failed(id, replyDropped(applied))
    const bytes = encodeApplied(this.replica.machine, applied)
    if (!(bytes instanceof Uint8Array)) this.failed(id, bytes)
    else if (this.client.admitReply?.(bytes.byteLength) === false) this.failed(id, replyDropped(applied))
    else this.done(id, bytes, true)
  }

  // --- queries ----------------------------------------------------------------------------------------

  /** Answers queries of one consistency in a fiber of their own. */
  private query(requests: ReadonlyArray<QueryRequest>): void {
    if (requests.length === 0) return
    const { node } = this
    const { config } = node
    const bytes = requests.reduce((sum, { query }) => sum + query.byteLength, 0)
    const failAll = (reason: RaftErrorReason) => requests.forEach(({ id }) => this.failed(id, reason))
    if (
      this.queryBytes + bytes > reservedQueryBytes &&
      this.shared.queryBytes >= config.maxUncommittedBytes
    ) {
      const reason = new Overloaded({ bound: "maxUncommittedBytes", limit: config.maxUncommittedBytes })
      return requests.forEach(({ id }) => this.refuse(id, reason))
    }
    const count = (more: number): void => {
      this.queryBytes += more
      this.shared.queryBytes += more
    }
    const confirmed =
      requests[0]!.consistency === "stale"
        ? Effect.void
        : this.shared.awaitLeader(
            node.confirmRead({ mayUseLease: false, machine: this.replica.machine.id }),
            bytes
          )
    count(bytes)
    return this.fork(
      Effect.matchEffect(confirmed, {
        onSuccess: () => this.answer(requests),
        onFailure: (reason) => Effect.sync(() => failAll(reason))
      }).pipe(Effect.ensuring(Effect.sync(() => count(-bytes))))
    )
  }

  /** Answers for one time slice at a time. An answer may be large, so it is computed when the client has read earlier ones. */
  private answer(requests: ReadonlyArray<QueryRequest>): Effect.Effect<void> {
    if (!this.node.areReadsQueued()) return this.answerTogether(requests)
    // The wait will be long, so each query gets a place of its own in the queue, and can leave it.
    return Effect.forEach(
      requests,
      (request) => this.untilAbandoned(request.id, this.answerTogether([request])),
      {
        concurrency: "unbounded",
        discard: true
      }
    )
  }

  private answerTogether(requests: ReadonlyArray<QueryRequest>): Effect.Effect<void> {
    const { node } = this
    /** Returns the queries that are left. */
    const answerSlice = (view: AppliedState): ReadonlyArray<QueryRequest> => {
      const isOver = TimeSlice.begin(node.nowMillis)
      let answered = 0
      do {
        const capacity = this.client.room?.() ?? "Now"
        if (capacity === "Later") {
          this.writable.closeUnsafe()
          break
        }
        const request = requests[answered++]!
        if (capacity === "Now") this.answerOne(request, view)
        else this.failed(request.id, capacity)
      } while (answered < requests.length && !isOver())
      return requests.slice(answered)
    }
    return Effect.matchEffect(this.node.readState(this.replica, answerSlice), {
      onSuccess: (left) =>
        left.length === 0 ? Effect.void : this.writable.whenOpen(Effect.suspend(() => this.answer(left))),
      onFailure: (reason) => Effect.sync(() => requests.forEach(({ id }) => this.failed(id, reason)))
    })
  }

  /** A slow query continues in a fiber of its own, so that the client's other queries do not wait for it. */
  private answerOne({ id, query }: QueryRequest, view: AppliedState): void {
    const { caller, identity, node, replica } = this
    let answer: Uint8Array
    try {
      answer = evaluate(node, replica.machine, view, query, identity, caller)
    } catch (cause) {
      if (!(cause instanceof SlowQuery)) return this.failed(id, invalidQuery(cause).reason)
      const ask = (snapshot: AppliedState) =>
        evaluate(node, replica.machine, snapshot, query, identity, caller)
      const finished = Effect.match(node.finishSlowQuery(cause, ask), {
        onSuccess: (bytes) => {
          const capacity = this.client.room?.()
          return typeof capacity === "object" ? this.failed(id, capacity) : this.done(id, bytes)
        },
        onFailure: (reason) => this.failed(id, reason)
      })
      return this.fork(this.untilAbandoned(id, finished))
    }
    return this.done(id, answer)
  }

  /** Interrupts the effect that answers a query when the client abandons the query. */
  private untilAbandoned(id: number, answer: Effect.Effect<void>): Effect.Effect<void> {
    const abandoned = Deferred.makeUnsafe<void>()
    const abandon = () => void Deferred.doneUnsafe(abandoned, Effect.void)
    this.waiting.set(id, abandon)
    return Effect.map(Effect.raceFirst(answer, Deferred.await(abandoned)), () => {
      // Otherwise the query has its answer, or another fiber has taken it over.
      if (this.waiting.get(id) === abandon && Deferred.isDoneUnsafe(abandoned)) this.failed(id, callerGaveUp)
    })
  }

  resume(): void {
    this.streams.resume()
    this.writable.openUnsafe()
  }

  // --- the leader -------------------------------------------------------------------------------------

  private awaitLeader({ id, otherThan }: AwaitLeaderRequest): void {
    if (this.leaderQueries >= maxLeaderQueries)
      return this.failed(id, new Overloaded({ bound: "maxLeaderQueries", limit: maxLeaderQueries }))
    const { node } = this
    const isAnswered = () =>
      node.stopped() !== undefined || (knownLeader(node)?.leader ?? otherThan) !== otherThan
    this.leaderQueries += 1
    return this.fork(
      Effect.map(until(node.status, isAnswered), () => {
        this.leaderQueries -= 1
        const stopped = node.stopped()
        if (stopped === undefined) this.done(id, utf8.encode(knownLeader(node)?.at ?? ""))
        else this.failed(id, stopped)
      })
    )
  }

  // --- answers ----------------------------------------------------------------------------------------

  private done(id: number, bytes: Uint8Array, isApplied = false): void {
    const excess = checkSize(bytes, this.client, isApplied)
    if (excess !== undefined) return this.failed(id, excess)
    this.inFlight -= 1
    this.waiting.delete(id)
    if (!this.hasEnded) this.client.answer({ _tag: "Done", id, bytes })
  }

  private onFailure(reason: RaftErrorReason): void {
    this.shared.logDefect(this.client.machineName, reason)
    if (reason._tag !== "InvalidCommand" && reason._tag !== "InvalidQuery" && reason._tag !== "ApiMismatch")
      return
    const nowMillis = this.node.nowMillis()
    this.firstMalformedMillis ??= nowMillis
    if (nowMillis - this.firstMalformedMillis >= maxMalformedMillis)
      this.batchRefusal ??= new Overloaded({ bound: "maxMalformedMillis", limit: maxMalformedMillis })
  }

  private refuse(id: number, reason: Overloaded): void {
    this.node.countRefusals(reason)
    this.failed(id, reason)
  }

  private failed(id: number, reason: RaftErrorReason): void {
    this.inFlight -= 1
    this.waiting.delete(id)
    this.onFailure(reason)
    if (this.hasEnded) return
    const leaderAt = reason._tag === "NotLeader" ? (knownLeader(this.node)?.at ?? null) : null
    this.client.answer({ _tag: "Failed", id, reason, leaderAt })
  }
}

const utf8 = new TextEncoder()

const sizeOf = (request: ProposalRequest): number =>
  request._tag === "Propose"
    ? request.command.byteLength
    : request._tag === "Session"
      ? request.record.byteLength
      : 0

/** A client that fails fast tries each node only once, so a leader holds its command while the next leader is not known yet. */
const afterTransfer = (node: RunningNode, proposed: Effect.Effect<Applied<Reply>, RaftErrorReason>) =>
  Effect.retry(
    Effect.andThen(
      until(node.status, ({ transferTo }) => transferTo === null),
      proposed
    ),
    { while: (reason) => reason._tag === "NotLeader" && reason.isTransferring === true }
  )

/** After this error a session sends the command again, and gets the reply that the group has kept. */
const replyDropped = ({ index, term }: Applied) =>
  new OutcomeUnknown({
    index,
    term,
    detail:
      "the command was committed, but its reply was dropped, because too many replies are unread (maxTotalUnsentBytes). " +
      "Send fewer commands with large replies at a time"
  })

/** Answers a query, or throws. */
const evaluate = (
  { releases }: RunningNode,
  machine: Machine,
  view: AppliedState,
  bytes: Uint8Array,
  client: Caller,
  checked: Caller | undefined
): Uint8Array => {
  const { body: query, caller: named } = Envelope.parse(bytes)
  const sender = ClientGuard.findSender(client, named)
  if (sender === undefined) throw withoutStack(new Error(ClientGuard.onlyWebUsers))
  const caller = sender === client ? checked : sender
  const mismatch = machine.api && releases.checkExact(machine, "query", query)
  if (mismatch !== undefined) throw mismatch
  return Requests.ask(machine, view, query, caller)
}

/** Converts a request to a proposal, or returns why it is invalid. */
const toProposal = (
  request: ProposalRequest,
  { check, config }: RunningNode,
  { machine: { id: machine } }: Replica,
  sender: Caller | undefined,
  onWait: Proposal["onWait"]
): Proposal | RaftErrorReason => {
  switch (request._tag) {
    case "OpenSession": {
      const open = SessionRecord.encode(SessionRecord.makeOpen(config))
      return {
        kind: "Session",
        machine,
        payload: sender === undefined ? open : Envelope.addOwner(open, sender),
        onWait
      }
    }
    case "Propose":
      return check({ kind: "Command", machine, payload: request.command, onWait })
    case "Session":
      // With a sender, `addOwner` has made such a record invalid.
      if (sender === undefined && Envelope.hasOwner(request.record))
        return new InvalidCommand({ detail: "a client cannot name the owner of a session" })
      return Envelope.readSessionTag(request.record) === "Open"
        ? new InvalidCommand({ detail: "a client cannot open a session with its own limits" })
        : check({ kind: "Session", machine, payload: request.record, onWait })
  }
}
