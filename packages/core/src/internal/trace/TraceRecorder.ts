/**
 * Converts the calls of a {@link RaftTracer} to {@link TraceEvent}s.
 *
 * A recorder belongs to one run of one node. It emits events immediately and in order, so the recorders of several
 * nodes in one process with one clock produce a trace in causal order.
 */
import type { HardState } from "../ports/RaftStorage.ts"
import type { Action, Persist } from "../consensus/Action.ts"
import type { Event } from "../consensus/Event.ts"
import { leaderOf, type NodeState } from "../consensus/NodeState.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as LogIndex from "../model/LogIndex.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftTracer, Step } from "./RaftTrace.ts"
import type { Moment } from "./TraceEvent.ts"
import * as TraceEvent from "./TraceEvent.ts"

export interface Options {
  readonly nodeId: NodeId
  /** The clock of the trace. It must never go back. */
  readonly nowMillis: () => number
  readonly emit: (event: TraceEvent.TraceEvent) => void
}

export interface TraceRecorder extends RaftTracer {
  /** Simulates a power failure. The recorder emits nothing afterwards. */
  readonly onCrash: (unsynced: "Lost" | "Kept") => void
}

export const make = (options: Options): TraceRecorder => {
  const { nodeId, nowMillis } = options
  let { emit } = options
  let state: NodeState
  /** The hard state on disk, and the pending writes of it, oldest first. */
  let durable: HardState
  let pendingWrites: Array<{ readonly ticket: number; readonly hardState: HardState }> = []
  const votersOf = memoizeLast(votersIn)

  const moment = (): Moment => ({
    node: nodeId,
    timeMillis: toMicroseconds(nowMillis()),
    term: state.currentTerm,
    votedFor: state.votedFor,
    role: state.role._tag,
    leader: leaderOf(state),
    commitIndex: state.commitIndex,
    lastIndex: state.log.lastIndex,
    ...votersOf(state.membership)
  })

  const onEvent = (event: Event): void => {
    switch (event._tag) {
      case "Received": {
        const message = TraceEvent.ofMessage(event.message)
        return emit({ _tag: "Received", ...moment(), from: event.from, message })
      }
      case "ElectionDue":
        return emit({ _tag: "TimerFired", ...moment(), timer: "Election" })
      case "HeartbeatDue":
        return emit({ _tag: "TimerFired", ...moment(), timer: "Heartbeat" })
      case "ReadRetryDue":
        return emit({ _tag: "TimerFired", ...moment(), timer: "ReadRetry" })
      case "Proposed": {
        const commandBytes = event.entries.map((entry) => entry.payload.byteLength)
        return emit({ _tag: "Proposed", ...moment(), commandBytes })
      }
      case "ReadsRequested":
        return emit({ _tag: "ReadsRequested", ...moment(), readIds: event.readIds })
      case "MembershipRequested":
        return emit({ _tag: "MembershipRequested", ...moment(), change: event.change })
      case "TransferRequested":
        return emit({ _tag: "TransferRequested", ...moment(), to: event.to })
      case "ClusterCreated":
        return emit({ _tag: "ClusterCreated", ...moment() })
      case "PeerLost":
        return emit({ _tag: "PeerLost", ...moment(), peer: event.peer })
      case "PeersFound":
        return emit({ _tag: "PeersFound", ...moment(), peers: event.peers })
      case "Persisted": {
        durable = pendingWrites.findLast((write) => write.ticket <= event.ticket)?.hardState ?? durable
        pendingWrites = pendingWrites.filter((write) => write.ticket > event.ticket)
        const durableIndex = event.lastIndex as LogIndex.LogIndex
        return emit({ _tag: "Durable", ...moment(), ticket: event.ticket, hardState: durable, durableIndex })
      }
      case "SnapshotTaken":
        return emit({ _tag: "SnapshotTaken", ...moment(), snapshot: event.snapshot })
      case "SnapshotReceived":
        return emit({ _tag: "SnapshotReceived", ...moment(), from: event.from, snapshot: event.snapshot })
    }
  }

  const onStep = ({ before, after, actions }: Step): void => {
    state = after
    const previous = { role: before.role._tag, term: before.currentTerm, leader: leaderOf(before) }
    if (
      previous.role !== after.role._tag ||
      previous.term !== after.currentTerm ||
      previous.leader !== leaderOf(after)
    ) {
      emit({ _tag: "RoleChanged", ...moment(), previous })
    }
    for (const action of actions) if (action._tag === "Persist") onPersist(before, action)
    if (before.membership !== after.membership) {
      emit({ _tag: "ConfigurationAdopted", ...moment(), membership: after.membership })
    }
    if (before.commitIndex !== after.commitIndex) {
      emit({ _tag: "Committed", ...moment(), previousCommitIndex: before.commitIndex })
    }
    for (const action of actions) onAnswer(action)
  }

  const onPersist = (before: NodeState, { ticket, hardState, truncateFrom, base, blocks }: Persist): void => {
    if (hardState !== undefined) {
      pendingWrites.push({ ticket, hardState })
      emit({ _tag: "HardStateChanged", ...moment(), ticket, hardState })
    }
    const truncatedFrom = truncateFrom ?? LogIndex.plus(before.log.lastIndex, 1)
    if (truncatedFrom <= before.log.lastIndex) {
      const count = before.log.lastIndex - truncatedFrom + 1
      emit({ _tag: "Truncated", ...moment(), ticket, fromIndex: truncatedFrom, count })
    }
    if (base !== undefined) emit({ _tag: "LogBaseMoved", ...moment(), ticket, base })
    const entries = TraceEvent.ofBlocks(blocks)
    if (entries !== null) emit({ _tag: "Appended", ...moment(), ticket, entries })
  }

  const onAnswer = (action: Action): void => {
    switch (action._tag) {
      case "ProposalsRefused":
        return emit({ _tag: "ProposalsRefused", ...moment(), reason: action.reason })
      case "MembershipRefused": {
        const reason = action.reason === "NotLeader" ? action.reason : action.reason._tag
        return emit({ _tag: "MembershipRefused", ...moment(), reason })
      }
      case "MembershipSettled": {
        const { index, membership } = action
        return emit({ _tag: "MembershipSettled", ...moment(), index, membership })
      }
      case "TransferBegun":
      case "TransferAbandoned":
        return emit({ _tag: action._tag, ...moment(), to: action.to })
      case "TransferRefused":
        return emit({ _tag: "TransferRefused", ...moment(), reason: action.reason })
      case "ReadsConfirmed": {
        const { readIds, readIndex } = action
        return emit({ _tag: "ReadsConfirmed", ...moment(), readIds, readIndex })
      }
      case "ReadsRefused":
        return emit({ _tag: "ReadsRefused", ...moment(), readIds: action.readIds })
      default:
        return undefined
    }
  }

  return {
    onStart: (initial) => {
      state = initial
      durable = { currentTerm: state.currentTerm, votedFor: state.votedFor }
      const { log, membership, snapshot } = state
      const blocks = RaftLog.blocksBetween(log, LogIndex.plus(log.base.index, 1), log.lastIndex)
      emit({
        _tag: "Started",
        ...moment(),
        recovered: state.currentTerm > 0,
        log: TraceEvent.ofBlocks(blocks),
        base: log.base,
        snapshot: snapshot ?? null,
        membership
      })
    },
    onEvent,
    onStep,
    onSend: (to, message) => emit({ _tag: "Sent", ...moment(), to, message: TraceEvent.ofMessage(message) }),
    onApplied: ({ index, term, kind }) =>
      emit({ _tag: "Applied", ...moment(), index, entryTerm: term, kind }),
    onRestored: (index) => emit({ _tag: "Restored", ...moment(), index }),
    onStop: (reason) => emit({ _tag: "Stopped", ...moment(), reason: reason._tag, detail: reason.message }),
    onCrash: (unsynced) => {
      emit({ _tag: "Crashed", ...moment(), unsynced })
      emit = () => {}
    }
  }
}

const toMicroseconds = (millis: number): number => Math.round(millis * 1_000) / 1_000

const votersIn = (membership: Membership.Membership): Pick<Moment, "voters" | "outgoing"> => {
  const [voters = [], outgoing] = Membership.votingSets(membership)
  return outgoing === undefined ? { voters } : { voters, outgoing }
}

/** Caches the last result. Every event contains the membership, which seldom changes. */
const memoizeLast = <A extends object, B>(f: (input: A) => B): ((input: A) => B) => {
  let last: { readonly input: A; readonly output: B } | undefined
  return (input) => {
    if (last?.input !== input) last = { input, output: f(input) }
    return last.output
  }
}
