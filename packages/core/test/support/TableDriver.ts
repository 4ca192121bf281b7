/**
 * A table of sessions with a machine that only counts, driven entry by entry: `at` is the time in the log.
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

export const limits: SessionLimits = { timeoutMillis: 1_000, maxReplies: 3, maxReplyBytes: 100 }

export class TableDriver {
  table = new SessionTable()
  /** How many commands the machine has applied. */
  applied = 0
  private last: ApplyMeta = {
    index: LogIndex.zero,
    term: Term.make(1),
    timestampMillis: 0,
    termStartMillis: 0,
    uptimeMillis: 0,
    machineVersion: 0
  }
  private index = 0
  /** Bytes of every answer of the machine. */
  private readonly replyBytes: number

  constructor(replyBytes = 2) {
    this.replyBytes = replyBytes
  }

  /** The entry that comes next. */
  entry(
    at: number,
    record: SessionRecord.SessionRecord | undefined,
    kind: LogEntry["kind"] = Kind.Session
  ): LogEntry {
    this.index += 1
    return {
      index: LogIndex.plus(LogIndex.zero, this.index),
      term: Term.make(1),
      kind,
      machine: 1,
      timestampMillis: at,
      payload: record === undefined ? new Uint8Array(0) : SessionRecord.encode(record)
    }
  }

  apply(at: number, record: SessionRecord.SessionRecord): SessionAnswer {
    return this.applyEntry(this.entry(at, record))
  }

  /** Time passes until an entry. A no-op begins a leader's term, which here keeps its number. */
  passTo({ index, kind, term, timestampMillis }: LogEntry): ApplyMeta {
    const termStartMillis = kind === "NoOp" ? timestampMillis : this.last.termStartMillis
    const uptimeMillis =
      this.last.uptimeMillis + (kind === "NoOp" ? 0 : timestampMillis - this.last.timestampMillis)
    const meta = { index, term, timestampMillis, termStartMillis, uptimeMillis, machineVersion: 0 }
    this.table.passTime(this.last, meta)
    this.last = meta
    return meta
  }

  applyEntry(entry: LogEntry): SessionAnswer {
    const record = SessionRecord.decode(entry.payload)
    const meta = this.passTo(entry)
    if (record._tag !== "Command") return this.table.applyRecord(record, meta)
    this.table.renew(record, meta)
    const verdict = this.table.findAnswer(record, meta)
    if (verdict !== undefined) return verdict
    this.applied += 1
    // A first byte of 0 makes it a success.
    return this.table.recordReply(record, meta, new Uint8Array(this.replyBytes).fill(this.applied, 1))
  }

  /** A plain command is applied. */
  plain(at: number): void {
    this.passTo(this.entry(at, undefined, "Command"))
  }

  /** A leader's first entry is applied. */
  newTerm(at: number): void {
    this.passTo(this.entry(at, undefined, "NoOp"))
  }

  open(
    at: number,
    options: { readonly maxSessions?: number; readonly limits?: SessionLimits } = {}
  ): SessionAnswer {
    return this.apply(at, {
      _tag: "Open",
      limits: options.limits ?? limits,
      maxSessions: options.maxSessions ?? 10
    })
  }

  /** Opens a session that must not be refused. */
  opened(at: number, options?: Parameters<TableDriver["open"]>[1]): SessionId {
    const answer = this.open(at, options)
    if (answer._tag !== "Opened") throw new Error(`not opened: ${answer._tag}`)
    return answer.session
  }

  command(at: number, session: SessionId, sequence: number, acknowledgedBelow = 0): SessionAnswer {
    return this.apply(at, {
      _tag: "Command",
      session,
      sequence,
      acknowledgedBelow,
      command: new Uint8Array(1)
    })
  }

  keepAlive(at: number, session: SessionId, acknowledgedBelow = 0): SessionAnswer {
    return this.apply(at, { _tag: "KeepAlive", session, acknowledgedBelow })
  }

  /** Like a node that restarts from a snapshot of the current state. */
  restart(): void {
    const section = this.table.toSection()
    this.table = new SessionTable()
    this.table.restore(section)
  }
}
