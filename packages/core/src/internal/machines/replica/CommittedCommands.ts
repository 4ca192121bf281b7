/**
 * A stream of the commands that the state machine has applied, read from the node's log. A command that a
 * session retried appears once, and a command that the session table rejected does not appear.
 *
 * A reader does not prevent compaction. If the log no longer contains the next entry, the stream fails with
 * `Compacted`, which contains the first index that can be read.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Compacted, fromReason, type RaftError, type RaftErrorReason } from "../../../RaftError.ts"
import * as RaftLog from "../../raft/consensus/RaftLog.ts"
import type { EntryId } from "../../raft/model/LogEntry.ts"
import * as LogEntry from "../../raft/model/LogEntry.ts"
import * as LogIndex from "../../raft/model/LogIndex.ts"
import type { Machine } from "../definition/Machine.ts"
import type { Tagged } from "../model/Handler.ts"
import type { SessionId } from "../model/SessionId.ts"
import * as Envelope from "../model/Envelope.ts"
import type { AppliedProgress } from "../../raft/RaftHandle.ts"
import { parseEntry } from "./Commands.ts"
import type { Replicas } from "./Replicas.ts"

export interface Committed<Command> extends EntryId {
  readonly command: Command
  readonly timestampMillis: number
  /** Set if the command came through a session. */
  readonly session?: SessionId & { readonly sequence: number }
}

/** A node's log, and how far it is applied. */
interface AppliedLog extends Pick<AppliedProgress, "appliedIndex" | "restoredIndex"> {
  /** Whether the state machine has applied the command of that entry. */
  readonly tookEffect: (index: LogIndex.LogIndex) => boolean
  readonly replicas: Replicas
  readonly state: () => { readonly log: RaftLog.RaftLog }
  /** Waits until an entry after `index` is applied. Fails when the node stops or is outdated. */
  readonly appliedBeyond: (index: LogIndex.LogIndex) => Effect.Effect<void, RaftError>
}

/** The largest number of entries that the stream reads at once. */
const pullSize = 512

/**
 * The commands from index `first` on, in order. Fails when the node stops or is outdated, or the log was
 * compacted.
 */
export const from = (
  node: AppliedLog,
  machine: Machine,
  first: LogIndex.LogIndex
): Stream.Stream<Committed<Tagged>, RaftError<Compacted | RaftErrorReason>> =>
  Stream.unfold(
    LogIndex.max(first, LogIndex.plus(LogIndex.zero, 1)),
    Effect.fnUntraced(function* (next: LogIndex.LogIndex) {
      yield* node.appliedBeyond(LogIndex.plus(next, -1))
      const { log } = node.state()
      if (next <= log.base.index) {
        const firstHeld = LogIndex.plus(log.base.index, 1)
        return yield* fromReason(new Compacted({ requested: next, firstHeld }))
      }
      const last = LogIndex.min(node.appliedIndex(), LogIndex.plus(next, pullSize - 1))
      const commands: Array<Committed<Tagged>> = []
      for (const block of RaftLog.blocksBetween(log, next, last)) {
        for (const entry of LogEntry.entries(block)) {
          const command = entry.machine === machine.id ? toCommitted(entry, node) : undefined
          if (command === undefined) continue
          const restored = node.restoredIndex()
          // A snapshot contains the final state of the sessions and the schedule, but not which earlier
          // entries were repetitions or stale.
          if (
            entry.index <= restored &&
            (entry.kind !== "Command" ||
              machine.isDatabase ||
              Envelope.parse(entry.payload).key !== undefined)
          ) {
            if (commands.length > 0) return [commands, entry.index] as const
            return yield* fromReason(
              new Compacted({ requested: entry.index, firstHeld: LogIndex.plus(restored, 1) })
            )
          }
          if (node.tookEffect(entry.index)) commands.push(command)
        }
      }
      return [commands, LogIndex.plus(last, 1)] as const
    })
  ).pipe(Stream.flattenIterable)

/**
 * The command of an applied entry; `undefined` if the log no longer has the entry, or it is larger than
 * `maxBytes`.
 */
export const at = (node: AppliedLog, index: number, maxBytes: number): Tagged | undefined => {
  const { log } = node.state()
  const entry = index > log.base.index ? RaftLog.entryAt(log, LogIndex.LogIndex.make(index)) : undefined
  return entry && entry.payload.byteLength <= maxBytes ? toCommitted(entry, node)?.command : undefined
}

/** The command of an entry, copied out of the log's memory; `undefined` if the entry has none. */
const toCommitted = (entry: LogEntry.LogEntry, node: AppliedLog): Committed<Tagged> | undefined => {
  const { index, term, timestampMillis } = entry
  const envelope = parseEntry(entry)
  const command = envelope && node.replicas.get(entry.machine)!.readCommand(envelope)
  if (command === undefined) return undefined
  if (envelope?.session === undefined) return { index, term, timestampMillis, command }
  const { sequence, session } = envelope.session
  return { index, term, timestampMillis, command, session: { ...session, sequence } }
}
