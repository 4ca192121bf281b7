/**
 * Builds a {@link Recording} while a cluster runs. `ScriptRecording` and `SimulatedRun` report to it each
 * state of a node, each message and each partition, in the order of their times.
 *
 * Of a node's states it keeps only what a picture shows, and only when that changes: a `Moment`. A message
 * with its times is a `Flight`. `Recording.ts` defines both.
 */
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
  /** Returns the text of a command, given the payload of its entry. */
  readonly decodeCommand: (payload: Uint8Array) => string
  /** Whether nodes time out by themselves, so that their deadlines are worth recording. */
  readonly hasTimers: boolean
  /**
   * The least time for which a lost message is in transit. A message that is lost as it is sent would
   * otherwise appear in no picture.
   */
  readonly lostAfterMillis: number
}

type SentMessage = Pick<Flight, "from" | "to" | "message"> & { readonly dueMillis?: number | undefined }

interface NodeRecord {
  /** Never empty. */
  readonly moments: Array<Moment>
  /** The state that was reported last, whether or not it has led to a new moment. */
  state: NodeState
}

/** The caller chooses a `Key` for each message, which connects `recordSent` with `recordEnded`. */
export class Recorder<Key> {
  private readonly nodes = new Map<NodeId, NodeRecord>()
  private readonly flights: Array<Flight> = []
  private readonly partitions: Array<Partition> = []
  /** For each message in transit, its index in `flights`. */
  private readonly inTransit = new Map<Key, number>()
  private readonly options: Options
  /**
   * The copies that `recording` has made last, or `undefined` if something has been recorded since. The page
   * asks for a recording in every frame, and sees from identical arrays that nothing has changed.
   */
  private cachedCopies: Omit<Recording, "endMillis"> | undefined

  constructor(options: Options) {
    this.options = options
  }

  /** Records how a node looks now. Returns whether it looks different from before. */
  recordNode(atMillis: number, state: NodeState, isUp: boolean): boolean {
    const known = this.nodes.get(state.self)
    const last = known?.moments.at(-1)
    if (known?.state === state && last?.isUp === isUp) return false
    this.cachedCopies = undefined

    // If the role or the log is the same object as before, reuse the array that was derived from it. With a
    // new array, `looksEqual` would take the node for changed.
    const hasSameRole = known?.state.role === state.role
    const hasSameLog = known?.state.log === state.log
    const moment: Moment = {
      atMillis,
      nodeId: state.self,
      isUp,
      role: state.role._tag,
      term: state.currentTerm,
      votedFor: state.votedFor,
      leader: leaderOf(state),
      votes: hasSameRole ? last!.votes : grantedVotesOf(state.role),
      electionDeadlineMillis: this.options.hasTimers ? deadlineOf(state.role) : undefined,
      commitIndex: state.commitIndex,
      baseIndex: state.log.base.index,
      lastIndex: state.log.lastIndex,
      lastTerm: state.log.lastTerm,
      entries: hasSameLog ? last!.entries : lastEntriesOf(state.log, this.options)
    }
    if (known === undefined) {
      this.nodes.set(state.self, { moments: [moment], state })
      return true
    }
    known.state = state
    if (last !== undefined && looksEqual(last, moment)) return false
    // If a node has several states at the same time, a picture can show only the last.
    if (last?.atMillis === atMillis) known.moments.pop()
    known.moments.push(moment)
    return true
  }

  recordSent(sentMillis: number, key: Key, { dueMillis, from, message, to }: SentMessage): void {
    this.cachedCopies = undefined
    this.inTransit.set(key, this.flights.length)
    this.flights.push({
      from,
      to,
      message,
      entries: entriesOf(message, this.options),
      sentMillis,
      dueMillis,
      endMillis: undefined,
      isLost: false
    })
  }

  /**
   * Records that a message has arrived or was lost. If the network has duplicated it, only the first call
   * counts.
   */
  recordEnded(atMillis: number, key: Key, { isLost }: { readonly isLost: boolean }): void {
    const index = this.inTransit.get(key)
    if (index === undefined) return
    this.inTransit.delete(key)
    this.cachedCopies = undefined
    const flight = this.flights[index]!
    const endMillis = isLost ? Math.max(atMillis, flight.sentMillis + this.options.lostAfterMillis) : atMillis
    // Replace the flight instead of changing it, because earlier recordings share the object.
    this.flights[index] = { ...flight, endMillis, isLost }
  }

  /** Records that the nodes in `apart` are now cut off from the rest. An empty list heals the network. */
  recordPartition(atMillis: number, apart: ReadonlyArray<NodeId>): void {
    this.cachedCopies = undefined
    this.partitions.push({ atMillis, apart })
  }

  /** Returns everything so far. What is recorded later does not change the result. */
  recording(endMillis: number): Recording {
    this.cachedCopies ??= {
      nodes: Array.from(this.nodes, ([id, { moments }]) => ({ id, moments: moments.slice() })),
      flights: this.flights.slice(),
      partitions: this.partitions.slice()
    }
    return { endMillis, ...this.cachedCopies }
  }
}

/** Whether two moments differ in nothing but their time. Arrays are compared by identity. */
const looksEqual = (one: Moment, other: Moment): boolean =>
  (Object.keys(one) as Array<keyof Moment>).every((key) => key === "atMillis" || one[key] === other[key])

/** One shared array, so that `looksEqual` sees no change in the votes of a follower or a leader. */
const noVotes: ReadonlyArray<NodeId> = []

const grantedVotesOf = (role: RoleState): ReadonlyArray<NodeId> =>
  role._tag === "PreCandidate" || role._tag === "Candidate"
    ? Array.from(role.votes).flatMap(([voter, isGranted]) => (isGranted ? [voter] : []))
    : noVotes

const deadlineOf = (role: RoleState): number | undefined =>
  role._tag === "Leader" ? undefined : role.electionDeadlineMillis

/** The end of a log: all of its entries, or the last `maxRecordedEntries`. */
const lastEntriesOf = (log: RaftLog.RaftLog, options: Options): ReadonlyArray<Entry> => {
  const count = Math.min(maxRecordedEntries, log.lastIndex - log.base.index)
  return Array.from({ length: count }, (_, offset) => {
    const index = LogIndex.plus(log.lastIndex, offset + 1 - count)
    return toEntry(RaftLog.entryAt(log, index), options)
  })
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
