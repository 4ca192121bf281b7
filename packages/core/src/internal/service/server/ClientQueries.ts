/**
 * Answers the queries of a remote client, no faster than it reads the answers.
 *
 * The linearizable queries of a batch share a fiber, and wait for one quorum round, which is sufficient because they arrived
 * before it began (thesis, section 6.4).
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { withoutStack } from "../../util/ErrorText.ts"
import { toQueryFailure } from "../../machines/sessions/Channel.ts"
import type { AppliedState } from "../../machines/model/AppliedState.ts"
import type { AcceptOptions, QueryRequest } from "../ports/RaftClientTransport.ts"
import type { Caller } from "../../../Caller.ts"
import { Overloaded, type SpecificReason } from "../../../RaftError.ts"
import { callerGaveUp } from "../../raft/calls/ProposalQueue.ts"
import * as Envelope from "../../machines/model/Envelope.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import type { Replica } from "../../machines/replica/Replica.ts"
import type { RunningNode } from "../node/RunningNode.ts"
import type * as AwaitLeader from "./AwaitLeader.ts"
import * as ClientGuard from "./ClientGuard.ts"
import type { Machine } from "../../machines/definition/Machine.ts"
import { SlowQuery } from "../../machines/model/SlowQuery.ts"
import * as Requests from "../../machines/live/Requests.ts"
import type { PendingRequests, ServedClient } from "./PendingRequests.ts"

/**
 * The pending queries of all connections take at most `maxUncommittedBytes`. Each connection may have this much in any
 * case, so that one that does not read its answers cannot lock the others out.
 */
const reservedQueryBytes = 64 * 1024

/** What the queries of all connections of a node share. */
export interface SharedByQueries {
  readonly awaitLeader: AwaitLeader.AwaitLeader
  /** The size of their pending queries. */
  queryBytes: number
}

export class ClientQueries {
  /** Closed while the client has not received earlier answers. Its connection opens it. */
  readonly writable = Latch.makeUnsafe(true)
  private readonly node: RunningNode
  private readonly replica: Replica
  private readonly client: AcceptOptions
  private readonly identity: Caller
  private readonly caller: Caller | undefined
  private readonly pending: PendingRequests
  private readonly shared: SharedByQueries
  /** The size of the pending queries. */
  private queryBytes = 0

  constructor(served: ServedClient, shared: SharedByQueries) {
    this.node = served.node
    this.replica = served.replica
    this.client = served.client
    this.identity = served.identity
    this.caller = served.caller
    this.pending = served.pending
    this.shared = shared
  }

  /** Answers queries of one consistency in a fiber of their own. */
  take(requests: ReadonlyArray<QueryRequest>): void {
    if (requests.length === 0) return
    const { node } = this
    const { config } = node
    const bytes = requests.reduce((sum, { query }) => sum + query.byteLength, 0)
    const failAll = (reason: SpecificReason) => requests.forEach(({ id }) => this.pending.failed(id, reason))
    if (
      this.queryBytes + bytes > reservedQueryBytes &&
      this.shared.queryBytes >= config.maxUncommittedBytes
    ) {
      const reason = new Overloaded({ bound: "maxUncommittedBytes", limit: config.maxUncommittedBytes })
      return requests.forEach(({ id }) => this.pending.refuse(id, reason))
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
    return this.pending.fork(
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
        else this.pending.failed(request.id, capacity)
      } while (answered < requests.length && !isOver())
      return requests.slice(answered)
    }
    return Effect.matchEffect(this.node.readForCaller(this.replica, answerSlice, "stale"), {
      onSuccess: (left) =>
        left.length === 0 ? Effect.void : this.writable.whenOpen(Effect.suspend(() => this.answer(left))),
      onFailure: (reason) => Effect.sync(() => requests.forEach(({ id }) => this.pending.failed(id, reason)))
    })
  }

  /** A slow query continues in a fiber of its own, so that the client's other queries do not wait for it. */
  private answerOne({ id, query }: QueryRequest, view: AppliedState): void {
    const { caller, identity, node, replica } = this
    let answer: Uint8Array
    try {
      answer = evaluate(node, replica.machine, view, query, identity, caller)
    } catch (cause) {
      if (!(cause instanceof SlowQuery)) return this.pending.failed(id, toQueryFailure(cause))
      const ask = (snapshot: AppliedState) =>
        evaluate(node, replica.machine, snapshot, query, identity, caller)
      const finished = Effect.match(node.finishSlowQuery(cause, ask), {
        onSuccess: (bytes) => {
          const capacity = this.client.room?.()
          return typeof capacity === "object"
            ? this.pending.failed(id, capacity)
            : this.pending.done(id, bytes)
        },
        onFailure: (reason) => this.pending.failed(id, reason)
      })
      return this.pending.fork(this.untilAbandoned(id, finished))
    }
    return this.pending.done(id, answer)
  }

  /** Interrupts the effect that answers a query when the client abandons the query. */
  private untilAbandoned(id: number, answer: Effect.Effect<void>): Effect.Effect<void> {
    const abandoned = Deferred.makeUnsafe<void>()
    const abandon = () => void Deferred.doneUnsafe(abandoned, Effect.void)
    this.pending.waiting.set(id, abandon)
    return Effect.map(Effect.raceFirst(answer, Deferred.await(abandoned)), () => {
      // Otherwise the query has its answer, or another fiber has taken it over.
      if (this.pending.waiting.get(id) === abandon && Deferred.isDoneUnsafe(abandoned))
        this.pending.failed(id, callerGaveUp)
    })
  }
}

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
