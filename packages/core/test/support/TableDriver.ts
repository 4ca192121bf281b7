/**
 * Applies log entries to a real `SessionTable`, one at a time and without a node. The driver plays the part
 * of the replica, with a fake state machine that only counts its commands.
 *
 * A _record_ is what an entry says to the table: `Open`, `Command`, `KeepAlive` or `Close`. The parameter
 * `atMillis` is the timestamp of the entry. The table has no other clock.
 */
import type { ApplyMeta } from "../../src/internal/machines/model/ApplyMeta.ts"
import type { LogEntry } from "../../src/internal/raft/model/LogEntry.ts"
import * as LogIndex from "../../src/internal/raft/model/LogIndex.ts"
import type { SessionId, SessionLimits } from "../../src/internal/machines/model/SessionId.ts"
import { Term } from "../../src/internal/raft/model/Term.ts"
import type { SessionAnswer } from "../../src/internal/machines/sessions/SessionRecord.ts"
import * as SessionRecord from "../../src/internal/machines/sessions/SessionRecord.ts"
import { SessionTable } from "../../src/internal/machines/sessions/SessionTable.ts"
import { Kind } from "../../src/internal/machines/model/EntryKinds.ts"

/** The limits of a session, unless a test opens it with others. They are small, so they are easy to reach. */
export const limits: SessionLimits = { timeoutMillis: 1_000, maxReplies: 3, maxReplyBytes: 100 }

export class TableDriver {
  /** The table under test. `restart` replaces it. */
  table = new SessionTable()
  /** How many commands the fake state machine has applied. A duplicate must not increase it. */
  applied = 0
  /** The index and the times of the entry that was last passed to `passTo`. */
  private last: ApplyMeta = {
    index: LogIndex.zero,
    term: Term.make(1),
    timestampMillis: 0,
    termStartMillis: 0,
    uptimeMillis: 0,
    machineVersion: 0
  }
  /** The index of the entry that `nextEntry` has last created. */
  private index = 0
  /** The size of each reply of the fake state machine. */
  private readonly replyBytes: number

  constructor(replyBytes = 2) {
    this.replyBytes = replyBytes
  }

  /** Creates the next entry of the log, without applying it. */
  nextEntry(
    atMillis: number,
    record: SessionRecord.SessionRecord | undefined,
    kind: LogEntry["kind"] = Kind.Session
  ): LogEntry {
    this.index += 1
    return {
      index: LogIndex.plus(LogIndex.zero, this.index),
      term: Term.make(1),
      kind,
      machine: 1,
      timestampMillis: atMillis,
      payload: record === undefined ? new Uint8Array(0) : SessionRecord.encode(record)
    }
  }

  /** Applies a record as the next entry, and returns the table's answer. */
  apply(atMillis: number, record: SessionRecord.SessionRecord): SessionAnswer {
    return this.applyEntry(this.nextEntry(atMillis, record))
  }

  /**
   * Advances the table's time to that of an entry, and returns the `meta` with which to apply the entry.
   *
   * A no-op is the first entry of a new leader. The table recognizes a new term by `termStartMillis`, so the
   * term's number can stay 1. `uptimeMillis`, the clock by which sessions expire, skips the gap between
   * terms.
   */
  passTo({ index, kind, term, timestampMillis }: LogEntry): ApplyMeta {
    const beginsTerm = kind === "NoOp"
    const termStartMillis = beginsTerm ? timestampMillis : this.last.termStartMillis
    const elapsedMillis = beginsTerm ? 0 : timestampMillis - this.last.timestampMillis
    const uptimeMillis = this.last.uptimeMillis + elapsedMillis
    const meta = { index, term, timestampMillis, termStartMillis, uptimeMillis, machineVersion: 0 }
    this.table.passTime(this.last, meta)
    this.last = meta
    return meta
  }

  /** Applies an entry that holds a record, and returns the table's answer. */
  applyEntry(entry: LogEntry): SessionAnswer {
    const record = SessionRecord.decode(entry.payload)
    const meta = this.passTo(entry)
    if (record._tag !== "Command") return this.table.applyRecord(record, meta)
    this.table.renew(record, meta)
    // The table has an answer if the command must not run, for example because it is a duplicate.
    const answer = this.table.findAnswer(record, meta)
    if (answer !== undefined) return answer
    this.applied += 1
    // The first byte stays 0, which marks a success. The others hold the count, to tell the replies apart.
    const reply = new Uint8Array(this.replyBytes).fill(this.applied, 1)
    return this.table.recordReply(record, meta, reply)
  }

  /** Applies a command that belongs to no session. For the table, that only lets time pass. */
  applyPlainCommand(atMillis: number): void {
    this.passTo(this.nextEntry(atMillis, undefined, "Command"))
  }

  /** Applies the first entry of a new leader. */
  beginTerm(atMillis: number): void {
    this.passTo(this.nextEntry(atMillis, undefined, "NoOp"))
  }

  /** Asks for a new session. The answer may be a refusal. */
  open(
    atMillis: number,
    options: { readonly maxSessions?: number; readonly limits?: SessionLimits } = {}
  ): SessionAnswer {
    return this.apply(atMillis, {
      _tag: "Open",
      limits: options.limits ?? limits,
      maxSessions: options.maxSessions ?? 10
    })
  }

  /** Opens a session and returns its id. Throws if the table refuses. */
  openOrThrow(atMillis: number, options?: Parameters<TableDriver["open"]>[1]): SessionId {
    const answer = this.open(atMillis, options)
    if (answer._tag !== "Opened") throw new Error(`not opened: ${answer._tag}`)
    return answer.session
  }

  /**
   * Applies a command of a session. `sequence` is its number within the session. With `acknowledgedBelow`,
   * the client declares that it no longer needs the replies to the commands with lower numbers.
   */
  command(atMillis: number, session: SessionId, sequence: number, acknowledgedBelow = 0): SessionAnswer {
    return this.apply(atMillis, {
      _tag: "Command",
      session,
      sequence,
      acknowledgedBelow,
      command: new Uint8Array(1)
    })
  }

  /** Renews a session without a command. */
  keepAlive(atMillis: number, session: SessionId, acknowledgedBelow = 0): SessionAnswer {
    return this.apply(atMillis, { _tag: "KeepAlive", session, acknowledgedBelow })
  }

  /** Replaces the table with one that is restored from its snapshot, as in a node that restarts. */
  restart(): void {
    const section = this.table.toSection()
    this.table = new SessionTable()
    this.table.restore(section)
  }
}
