/**
 * A stream of the commands that the state machine has applied, read from the node's log. A command that a session
 * retried appears once, and a command that the session table rejected does not appear.
 *
 * A reader does not prevent compaction. If the log no longer contains the next entry, the stream fails with
 * `Compacted`, which contains the first index that can be read.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { fromReason, Compacted, type RaftError } from "../../RaftError.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import type { EntryId } from "../model/LogEntry.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { MachineId } from "../model/MachineId.ts"
import type { SessionId } from "../model/SessionId.ts"
import * as ScheduleEntry from "../schedule/ScheduleEntry.ts"
import * as SessionRecord from "../sessions/SessionRecord.ts"
import type { Applier } from "./Applier.ts"

export interface Committed<Command> extends EntryId {
  readonly command: Command
  readonly timestampMillis: number
  /** Set if the command came through a session. */
  readonly session?: SessionId & { readonly sequence: number }
}

/** A node's log, and how far it is applied. */
interface AppliedLog extends Pick<Applier, "appliedIndex" | "restoredIndex" | "tookEffect"> {
  readonly state: () => { readonly log: RaftLog.RaftLog }
  /** Waits until an entry after `index` is applied. Fails when the node stops or is outdated. */
  readonly appliedBeyond: (index: LogIndex.LogIndex) => Effect.Effect<void, RaftError>
}

/** The largest number of entries that the stream reads at once. */
const pullSize = 512

/** The commands from index `first` on, in order. Fails when the node stops or is outdated, or the log was compacted. */
export const from = <Command>(
  node: AppliedLog,
  machine: { readonly id: MachineId; readonly command: { readonly decode: (bytes: Uint8Array) => Command } },
  first: LogIndex.LogIndex
): Stream.Stream<Committed<Command>, RaftError> =>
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
      const commands: Array<Committed<Command>> = []
      for (const block of RaftLog.blocksBetween(log, next, last)) {
        for (const entry of LogEntry.entries(block)) {
          const command =
            entry.machine === machine.id ? toCommitted(entry, machine.command.decode) : undefined
          if (command === undefined) continue
          const restored = node.restoredIndex()
          // A snapshot contains the final state of the sessions and the schedule, but not which earlier entries were repetitions.
          if (entry.kind !== "Command" && entry.index <= restored) {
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

/** The command of an applied entry; `undefined` if the log no longer has the entry, or it is larger than `maxBytes`. */
export const at = <Command>(
  node: Pick<AppliedLog, "state">,
  decodeCommand: (payload: Uint8Array) => Command,
  index: number,
  maxBytes: number
): Command | undefined => {
  const { log } = node.state()
  const entry = index > log.base.index ? RaftLog.entryAt(log, LogIndex.LogIndex.make(index)) : undefined
  return entry && entry.payload.byteLength <= maxBytes
    ? toCommitted(entry, decodeCommand)?.command
    : undefined
}

/** The command of an entry, copied out of the log's memory; `undefined` if the entry has none. */
const toCommitted = <Command>(
  { index, kind, payload, term, timestampMillis }: LogEntry.LogEntry,
  decodeCommand: (payload: Uint8Array) => Command
): Committed<Command> | undefined => {
  const bytes =
    kind === "Command" ? payload : kind === "Schedule" ? ScheduleEntry.decode(payload).command : undefined
  if (bytes !== undefined)
    return { index, term, timestampMillis, command: decodeCommand(new Uint8Array(bytes)) }
  const record = kind === "Session" ? SessionRecord.decode(payload) : undefined
  if (record?._tag !== "Command") return undefined
  const session = { ...record.session, sequence: record.sequence }
  return { index, term, timestampMillis, command: decodeCommand(new Uint8Array(record.command)), session }
}
