/**
 * Reads of a state machine, from start to end. A linearizable read has a quorum confirm the read index, waits
 * until this node has applied that index, and then queries the state (Raft thesis, section 6.4). `read` does
 * all of this. For a caller's query, the last step is {@link ask} or {@link askInProcess}.
 *
 * One round of heartbeats can confirm thousands of reads. If they all ran at once, they would block the event
 * loop and delay the next heartbeats. So queries run in time slices of a few milliseconds, between which
 * other fibers run (see `TimeSlice`). The node's own reads, the reads of callers, and subscribers each have
 * their own slices, so that none of the three has to queue behind another.
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import type { Caller } from "../../../Caller.ts"
import type { SpecificReason } from "../../../RaftError.ts"
import * as ReadQueue from "../../raft/calls/ReadQueue.ts"
import * as Reads from "../../raft/calls/Reads.ts"
import * as Removal from "../../raft/consensus/Removal.ts"
import { removed } from "../../raft/errors/Unavailable.ts"
import type { MachineId } from "../../raft/model/MachineId.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import * as Authorization from "../definition/Authorization.ts"
import type { Consistency } from "../definition/Definition.ts"
import { type Machine, stateQuery } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import * as RemoteState from "../live/RemoteState.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { QueryMeta, SingleQueryMeta } from "../model/ApplyMeta.ts"
import type { Tagged } from "../model/Handler.ts"
import type { Replica } from "../replica/Replica.ts"
import type { MachineHost } from "./MachineHost.ts"
import type { FinishSlowQuery, Machines, ReadApplied } from "./Machines.ts"

/** Calls `query` with a replica's state. The read is linearizable by default. */
type Read = <A>(
  replica: Replica,
  query: (applied: AppliedState) => A,
  consistency?: Consistency
) => Effect.Effect<A, SpecificReason>

export interface MachineReads {
  /** A caller's read. It fails with `Overloaded` if it waits for too long behind those of other callers. */
  readonly readForCaller: Read
  /**
   * A read that the node makes for its own purposes. It does not queue behind the reads of callers, and is
   * never dropped to shed their load.
   */
  readonly readState: Read
  /**
   * A linearizable read that queries nothing. When it succeeds, the applied state has every write that was
   * acknowledged before it began. With a `machine`, that holds only for the writes of that state machine, so
   * the barrier may pass while a migration holds up later entries. `check` runs at the end, and if it returns
   * a reason, the barrier fails with that.
   */
  readonly readBarrier: (
    machine?: MachineId,
    check?: () => SpecificReason | undefined
  ) => Effect.Effect<void, SpecificReason>
  /** Queries whatever is applied now, in the time slices of `readState`, without asking Raft. */
  readonly readApplied: ReadApplied
  /** Whether the reads of callers are waiting so long for a time slice that those callers may give up. */
  readonly areReadsQueued: () => boolean
  readonly finishSlowQuery: FinishSlowQuery
  /**
   * Waits for a time slice in which a subscriber of a live query may run. There may be thousands of
   * subscribers, and no read should wait behind them.
   */
  readonly awaitSubscriberSlice: Effect.Effect<void>
  /** Calls `query` at once, and logs a warning if it blocks the event loop for too long. */
  readonly timeRead: <A>(query: () => A) => A
}

/**
 * Returns the reads, and `forkFibers`, which starts the fibers that hand out the time slices. Run it when
 * Raft starts.
 */
export const make = Effect.fnUntraced(function* (node: MachineHost, { gate, makeSlowQueries }: Machines) {
  const { calls, config, nextStatus, nowMillis, slowSteps, state, supervisor } = node
  const raft = { state, nowMillis, nextStatus, stopped: supervisor.stopped, confirmRead: calls.confirmRead }

  // After a slow query, the next ones pause for as long as it took, up to this limit, so that writes and
  // heartbeats can get through.
  const maxRestMillis = config.heartbeatIntervalMillis / 2
  const makeSlices = (lengthMillis: number) => TimeSlice.makeShared(nowMillis, lengthMillis, maxRestMillis)
  const ownSlices = yield* makeSlices(TimeSlice.sliceMillis)
  const callerSlices = yield* makeSlices(TimeSlice.sliceMillis)
  const subscriberSlices = yield* makeSlices(TimeSlice.subscriberSliceMillis)
  // Only callers wait for their slices in a queue that sheds load.
  const callerQueue = ReadQueue.make(callerSlices, {
    timeoutMillis: config.requestTimeoutMillis,
    nowMillis,
    countRefusals: calls.countRefusals
  })

  /** `inSlice` is `inOwnSlice` or `inCallerSlice`, depending on whose read it is. */
  const read = <A>(
    inSlice: ReadApplied,
    replica: Replica,
    query: (applied: AppliedState) => A,
    consistency: Consistency | undefined
  ): Effect.Effect<A, SpecificReason> => {
    // This binary's SQL queries are written for the schema after all its migrations, so they must wait for
    // those.
    if (replica === gate.pending)
      return Effect.flatMap(gate.wait, () => read(inSlice, replica, query, consistency))

    const queryInSlice = () => inSlice(() => query(replica.view()), replica.checkRemoved)
    if (consistency === "stale") return queryInSlice()

    const options = { mayUseLease: consistency === "lease", machine: replica.machine.id }
    const confirmAndAwaitApplied = Reads.confirm(raft, options)
    return Effect.flatMap(confirmAndAwaitApplied, queryInSlice)
  }

  const timeRead = <A>(query: () => A) => slowSteps.time("a read", query)

  /**
   * Runs a query whose time slice has come. The checks are made this late because the node may have stopped,
   * or the state machine may have been removed, while the read was waiting.
   */
  const queryNow = <A>(query: () => A, check?: () => SpecificReason | undefined) => {
    const reason = supervisor.stopped() ?? check?.()
    return reason === undefined ? Effect.succeed(timeRead(query)) : Effect.fail(reason)
  }

  const inOwnSlice: ReadApplied = (query, check) =>
    Effect.flatten(ownSlices.run(() => queryNow(query, check)))

  /**
   * A node that was removed from the cluster refuses even stale reads, because its state will never change
   * again.
   */
  const inCallerSlice: ReadApplied = (query, check) =>
    Removal.isRemoved(state())
      ? Effect.fail(removed)
      : Effect.flatten(callerQueue.run(() => queryNow(query, check)))

  const reads: MachineReads = {
    readForCaller: (replica, query, consistency) => read(inCallerSlice, replica, query, consistency),
    readState: (replica, query, consistency) => read(inOwnSlice, replica, query, consistency),
    readBarrier: (machine, check) =>
      Effect.flatMap(Reads.confirm(raft, { mayUseLease: false, machine }), () =>
        inOwnSlice(constVoid, check)
      ),
    readApplied: inOwnSlice,
    areReadsQueued: callerQueue.isLong,
    finishSlowQuery: makeSlowQueries(inOwnSlice),
    awaitSubscriberSlice: subscriberSlices.awaitSlice,
    timeRead
  }
  const forkFibers = Effect.all([
    supervisor.fork("reads", ownSlices.serve),
    supervisor.fork("queries", callerSlices.serve),
    supervisor.fork("subscribers", subscriberSlices.serve)
  ])
  return { reads, forkFibers }
})

/** Runs a decoded query whose caller is authorized. */
type Answer<A> = (machine: Machine, applied: AppliedState, query: Tagged, meta: QueryMeta) => A

/**
 * Makes a function that decodes a query, authorizes its caller, and calls `answer`. It throws if the query is
 * invalid. It throws `Forbidden` if the role of the caller's certificate does not suffice, and `AccessDenied`
 * if no `allow` rule admits the caller. Without a `caller`, the query comes from the node's own process.
 */
const withAuthorization =
  <A>(answer: Answer<A>) =>
  (machine: Machine, applied: AppliedState, bytes: Uint8Array, caller?: Caller): A => {
    const query = machine.query.decode(bytes)
    // `measure` counts and times the query for the metrics, together with its authorization.
    return applied.measure(query._tag, () => {
      const forbidden = caller?.role && Authorization.checkQueryRole(caller.role, query)
      if (forbidden !== undefined) throw forbidden
      const meta: SingleQueryMeta = {
        caller: Authorization.authorizeOrThrow(machine, applied.current, caller, query),
        isSchedulePaused: applied.isSchedulePaused()
      }
      return answer(machine, applied, query, meta)
    })
  }

/**
 * Returns the encoded answer to an encoded query. The built-in query for the whole state is answered with the
 * first part of that state, because the rest is sent as a stream.
 */
export const ask = withAuthorization((machine, applied, query, meta) =>
  query._tag === stateQuery
    ? RemoteState.firstItem(applied, machine)
    : Versions.answer(machine, applied.current, query, meta)
)

/**
 * Like {@link ask}, but returns a decoded answer. It is for a caller in this process that uses the same
 * definition as `machine`. That caller gets a copy of the handler's result, which usually saves encoding it.
 */
export const askInProcess = withAuthorization((machine, { current }, query, meta) => {
  if (current.version === machine.version)
    return machine.copyAnswer(query._tag, machine.runQuery(current.state, query, meta))
  // The group still runs an earlier version, which may answer with its own Schemas. Going through bytes
  // converts that answer.
  return machine.decodeAnswer(query._tag, Versions.answer(machine, current, query, meta))
})
