/** Makes a {@link Recording} from the states of nodes and the messages between them. */
import { leaderOf, type NodeState, type RoleState } from "@effect-raft/core/internal/raft/consensus/NodeState"
import * as RaftLog from "@effect-raft/core/internal/raft/consensus/RaftLog"
import * as LogEntry from "@effect-raft/core/internal/raft/model/LogEntry"
import * as LogIndex from "@effect-raft/core/internal/raft/model/LogIndex"
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import {
  type Entry,
  type Flight,
  maxRecordedEntries,
  type Moment,
  type Partition,
  type Recording
} from "./Recording.ts"

export interface Options {
  /** The text of a command, given the payload of its entry. */
  readonly decodeCommand: (payload: Uint8Array) => string
  /** Whether nodes time out by themselves, so that their deadlines are worth recording. */
  readonly hasTimers: boolean
  /** A message that is lost at once ends this long after it was sent, so that it can be seen. */
  readonly lostAfterMillis: number
}

type Sent = Pick<Flight, "from" | "to" | "message"> & { readonly dueMillis?: number | undefined }

interface NodeRecord {
  readonly moments: Array<Moment>
  state: NodeState
}

/** `Key` identifies a message until it has arrived. */
export class Recorder<Key> {
  private readonly nodes = new Map<NodeId, NodeRecord>()
  private readonly flights: Array<Flight> = []
  private readonly partitions: Array<Partition> = []
  /** The positions in `flights` of the messages in transit. */
  private readonly inFlight = new Map<Key, number>()
  private readonly options: Options
  /** The last recording, until something happens. */
  private recorded: Omit<Recording, "endMillis"> | undefined

  constructor(options: Options) {
    this.options = options
  }

  /** Records how a node looks now. Returns whether it looks different from before. */
  node(atMillis: number, state: NodeState, isUp: boolean): boolean {
    const known = this.nodes.get(state.self)
    const last = known?.moments.at(-1)
    if (known?.state === state && last?.isUp === isUp) return false
    this.recorded = undefined
    const moment: Moment = {
      atMillis,
      nodeId: state.self,
      isUp,
      role: state.role._tag,
      term: state.currentTerm,
      votedFor: state.votedFor,
      leader: leaderOf(state),
      votes: known?.state.role === state.role ? last!.votes : votesOf(state.role),
      electionDeadlineMillis: this.options.hasTimers ? deadlineOf(state.role) : undefined,
      commitIndex: state.commitIndex,
      baseIndex: state.log.base.index,
      lastIndex: state.log.lastIndex,
      entries: known?.state.log === state.log ? last!.entries : endOf(state.log, this.options)
    }
    if (known === undefined) {
      this.nodes.set(state.self, { moments: [moment], state })
      return true
    }
    known.state = state
    if (last !== undefined && looksEqual(last, moment)) return false
    // Only the last of several states at one time can be seen.
    if (last?.atMillis === atMillis) known.moments.pop()
    known.moments.push(moment)
    return true
  }

  sent(sentMillis: number, key: Key, { dueMillis, from, message, to }: Sent): void {
    this.recorded = undefined
    this.inFlight.set(key, this.flights.length)
    const times = { sentMillis, dueMillis, endMillis: undefined }
    this.flights.push({
      from,
      to,
      message,
      entries: entriesOf(message, this.options),
      ...times,
      isLost: false
    })
  }

  /** A message arrived or was lost. Only the first copy of a duplicated message counts. */
  ended(atMillis: number, key: Key, how: { readonly isLost: boolean }): void {
    const position = this.inFlight.get(key)
    if (position === undefined) return
    this.inFlight.delete(key)
    this.recorded = undefined
    const flight = this.flights[position]!
    const endMillis = how.isLost
      ? Math.max(atMillis, flight.sentMillis + this.options.lostAfterMillis)
      : atMillis
    this.flights[position] = { ...flight, endMillis, isLost: how.isLost }
  }

  partition(atMillis: number, apart: ReadonlyArray<NodeId>): void {
    this.recorded = undefined
    this.partitions.push({ atMillis, apart })
  }

  recording(endMillis: number): Recording {
    this.recorded ??= {
      nodes: Array.from(this.nodes, ([id, { moments }]) => ({ id, moments: moments.slice() })),
      flights: this.flights.slice(),
      partitions: this.partitions.slice()
    }
    return { endMillis, ...this.recorded }
  }
}

const looksEqual = (one: Moment, other: Moment): boolean =>
  (Object.keys(one) as Array<keyof Moment>).every((key) => key === "atMillis" || one[key] === other[key])

const noVotes: ReadonlyArray<NodeId> = []

const votesOf = (role: RoleState): ReadonlyArray<NodeId> =>
  role._tag === "PreCandidate" || role._tag === "Candidate"
    ? Array.from(role.votes).flatMap(([voter, isGranted]) => (isGranted ? [voter] : []))
    : noVotes

const deadlineOf = (role: RoleState): number | undefined =>
  role._tag === "Leader" ? undefined : role.electionDeadlineMillis

const endOf = (log: RaftLog.RaftLog, options: Options): ReadonlyArray<Entry> => {
  const count = Math.min(maxRecordedEntries, log.lastIndex - log.base.index)
  return Array.from({ length: count }, (_, at) =>
    toEntry(RaftLog.entryAt(log, LogIndex.plus(log.lastIndex, at + 1 - count)), options)
  )
}

const entriesOf = (message: RaftMessage, options: Options): ReadonlyArray<Entry> =>
  message._tag === "AppendEntries"
    ? message.blocks.flatMap(LogEntry.entries).map((entry) => toEntry(entry, options))
    : []

const toEntry = ({ index, kind, payload, term }: LogEntry.LogEntry, { decodeCommand }: Options): Entry => ({
  index,
  term,
  kind,
  text: kind === "Command" ? decodeCommand(payload) : ""
})
