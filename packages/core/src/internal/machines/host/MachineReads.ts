/**
 * A read of a state machine, from start to end. `read` has a quorum confirm the read index, waits until this
 * node has applied it, and queries the state in a time slice (thesis, section 6.4). For a caller's query it
 * runs `askInProcess`, or `ask` if the answer must be encoded.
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
import type { QueryMeta } from "../model/ApplyMeta.ts"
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
  /** One of the node's own reads. It does not wait behind the reads of callers, and is never shed. */
  readonly readState: Read
  /**
   * A linearizable read of nothing: afterwards the applied state has every write that was acknowledged
   * before. With a `machine`, only its writes count. It fails with the reason that `check` returns.
   */
  readonly readBarrier: (
    machine?: MachineId,
    check?: () => SpecificReason | undefined
  ) => Effect.Effect<void, SpecificReason>
  /** The last step of `readState` alone, without Raft. */
  readonly readApplied: ReadApplied
  /** Whether `readForCaller` waits for so long that its callers may give up. */
  readonly areReadsQueued: () => boolean
  readonly finishSlowQuery: FinishSlowQuery
  /** Subscribers have time slices of their own, so that a read does not wait behind thousands of them. */
  readonly awaitSubscriberSlice: Effect.Effect<void>
  /** Calls `query` at once, and reports it if it is slow. */
  readonly timeRead: <A>(query: () => A) => A
}

/** `forkFibers` starts the fibers that hand out the time slices. */
export const make = Effect.fnUntraced(function* (node: MachineHost, { gate, makeSlowQueries }: Machines) {
  const { calls, config, nextStatus, nowMillis, slowSteps, state, supervisor } = node
  const raft = { state, nowMillis, nextStatus, stopped: supervisor.stopped, confirmRead: calls.confirmRead }

  // One round of heartbeats can confirm thousands of reads, which together would block the event loop.
  const makeSlices = (lengthMillis: number) =>
    TimeSlice.makeShared(nowMillis, lengthMillis, config.heartbeatIntervalMillis / 2)
  const ownSlices = yield* makeSlices(TimeSlice.sliceMillis)
  const callerSlices = yield* makeSlices(TimeSlice.sliceMillis)
  const subscriberSlices = yield* makeSlices(TimeSlice.subscriberSliceMillis)
  const callerQueue = ReadQueue.make(callerSlices, {
    timeoutMillis: config.requestTimeoutMillis,
    nowMillis,
    countRefusals: calls.countRefusals
  })

  const read = <A>(
    inSlice: ReadApplied,
    replica: Replica,
    query: (applied: AppliedState) => A,
    consistency: Consistency | undefined
  ): Effect.Effect<A, SpecificReason> => {
    // Until the migrations of this binary have run, the state does not fit its queries.
    if (replica === gate.pending)
      return Effect.flatMap(gate.wait, () => read(inSlice, replica, query, consistency))

    const queryInSlice = () => inSlice(() => query(replica.view()), replica.checkRemoved)
    if (consistency === "stale") return queryInSlice()

    const options = { mayUseLease: consistency === "lease", machine: replica.machine.id }
    const confirmAndAwaitApplied = Reads.confirm(raft, options)
    return Effect.flatMap(confirmAndAwaitApplied, queryInSlice)
  }

  const timeRead = <A>(query: () => A) => slowSteps.time("a read", query)

  /** The node may have stopped, or the machine been removed, while the read waited for its slice. */
  const queryNow = <A>(query: () => A, check?: () => SpecificReason | undefined) => {
    const reason = supervisor.stopped() ?? check?.()
    return reason === undefined ? Effect.succeed(timeRead(query)) : Effect.fail(reason)
  }

  const inOwnSlice: ReadApplied = (query, check) =>
    Effect.flatten(ownSlices.run(() => queryNow(query, check)))

  /** Even a stale read fails on a removed node, whose state will never change again. */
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

/** Throws if the query is invalid, and `AccessDenied` or `Forbidden` if the caller may not ask it. */
const withAuthorization =
  <A>(answer: (machine: Machine, applied: AppliedState, asked: Tagged, meta: QueryMeta) => A) =>
  (machine: Machine, applied: AppliedState, query: Uint8Array, caller?: Caller): A => {
    const asked = machine.query.decode(query)
    return applied.measure(asked._tag, () => {
      const forbidden = caller?.role && Authorization.checkQueryRole(caller.role, asked)
      if (forbidden !== undefined) throw forbidden
      const meta = { caller: Authorization.authorizeOrThrow(machine, applied.current, caller, asked) }
      return answer(machine, applied, asked, meta)
    })
  }

/** Returns the encoded answer to an encoded query. */
export const ask = withAuthorization((machine, applied, asked, meta) =>
  asked._tag === stateQuery
    ? RemoteState.firstItem(applied, machine)
    : Versions.answer(machine, applied.current, asked, meta)
)

/** Like {@link ask}, for a method of `machine` itself in this process, which needs no bytes. */
export const askInProcess = withAuthorization((machine, { current }, asked, meta) =>
  current.version === machine.version
    ? machine.copyAnswer(asked._tag, machine.runQuery(current.state, asked, meta))
    : machine.decodeAnswer(asked._tag, Versions.answer(machine, current, asked, meta))
)
