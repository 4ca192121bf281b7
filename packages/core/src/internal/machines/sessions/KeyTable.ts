/**
 * The idempotency keys of callers, each with the reply to its first call. A session recognises the retries of one process. A
 * key also recognises those that arrive through another one, as from a browser that has reconnected.
 *
 * Like the sessions, the table depends only on the log, and needs no code of the application. So its limits are the same in
 * every configuration. At a limit the new call is refused: if keys were evicted, a stranger could get a retry applied twice.
 */
import type { Caller } from "../../../Caller.ts"
import type { Table } from "../model/OnDisk.ts"
import { CommandFailed, IdempotencyKeyReused, Overloaded } from "../../../RaftError.ts"
import { encodeKeyError, isRefusal, isSuccess } from "../definition/Codecs.ts"
import type { LogClock } from "../model/ApplyMeta.ts"
import { type IdempotencyKey, type KeyedCall, toCall } from "../model/IdempotencyKey.ts"
import type { Section } from "../../raft/model/Snapshot.ts"
import { type KeyStore, MemoryKeys, RowKeys, sizeOf, toId } from "./KeyStore.ts"

/** In `uptimeMillis`, so the time in which no retry could succeed does not count. */
const retentionMillis = 10 * 60_000

const maxCallerBytes = 1024 * 1024
const maxTableBytes = 64 * 1024 * 1024
/** The upper half of the table is only for callers below this, so that a few busy accounts cannot lock out all others. */
const lightCallerBytes = 4 * 1024
/** A larger reply is kept only if it fits into its caller's quota and the lower half of the table. */
const smallReplyBytes = 1024
/** Bounds the time that one entry takes. */
const maxExpiredPerEntry = 256

export class KeyTable {
  private readonly rows: (() => Table) | undefined
  private store: KeyStore
  /** The sum of {@link sizeOf} for all keys. */
  bytes = 0
  /** Before this uptime, {@link expire} has nothing to do. */
  nextExpiryMillis = Infinity

  /** Without `rows` the keys are in memory. */
  constructor(rows?: () => Table) {
    this.rows = rows
    this.store = rows === undefined ? new MemoryKeys() : new RowKeys(rows)
  }

  has(key: IdempotencyKey | undefined, caller: Caller): boolean {
    return key !== undefined && this.bytes > 0 && this.store.get(toId(toCall(key, caller))) !== undefined
  }

  /** The encoded reply to a call that must not be applied; `undefined` for a new one that has room. Changes nothing. */
  findReply(call: KeyedCall): Uint8Array | undefined {
    if (this.bytes === 0) return undefined
    const kept = this.store.get(toId(call))
    if (kept !== undefined)
      return kept.digest === call.digest ? kept.reply : encodeKeyError(new IdempotencyKeyReused())
    const usedBytes = this.store.usedBytes(call.owner)
    if (usedBytes >= maxCallerBytes) return refuse(maxCallerBytes)
    const limit = usedBytes < lightCallerBytes ? maxTableBytes : maxTableBytes / 2
    return this.bytes >= limit ? refuse(limit) : undefined
  }

  /** Keeps the reply to a call that has run. After a denial or a full quota, the key stays unused. */
  recordReply(call: KeyedCall, { index, uptimeMillis }: LogClock, answer: Uint8Array | CommandFailed): void {
    if (answer instanceof Uint8Array && isRefusal(answer)) return
    const reply =
      answer instanceof Uint8Array && this.fitsQuota(call, answer)
        ? answer
        : encodeMissingReply(index, answer)
    const kept = { ...call, expiresMillis: Math.ceil(uptimeMillis) + retentionMillis, reply }
    this.store.insert(kept)
    this.bytes += sizeOf(kept)
    this.nextExpiryMillis = Math.min(this.nextExpiryMillis, kept.expiresMillis)
  }

  /** Removes the oldest keys whose time is over. A key counts until it is removed. */
  expire(uptimeMillis: number): void {
    for (let count = 0; count < maxExpiredPerEntry; count++) {
      const oldest = this.store.oldest()
      this.nextExpiryMillis = oldest?.expiresMillis ?? Infinity
      if (oldest === undefined || oldest.expiresMillis > uptimeMillis) return
      this.store.delete(oldest)
      this.bytes -= sizeOf(oldest)
    }
  }

  /** Later changes do not affect the result. */
  snapshot(): { readonly totals: Section["keys"]; readonly chunks: Iterable<Uint8Array> } {
    if (this.bytes === 0) return { totals: undefined, chunks: [] }
    const { chunks, sizeBytes } = this.store.snapshot()
    return { totals: { usedBytes: this.bytes, savedBytes: sizeBytes }, chunks }
  }

  /** Replaces the table with a {@link snapshot}, or empties it. Throws if the bytes are invalid. Rows come with their state. */
  restore(totals?: Section["keys"], saved?: Uint8Array): void {
    if (this.rows === undefined) this.store = new MemoryKeys(saved)
    this.bytes = totals?.usedBytes ?? 0
    this.nextExpiryMillis = this.bytes === 0 ? Infinity : 0
  }

  private fitsQuota({ owner }: KeyedCall, { byteLength }: Uint8Array): boolean {
    return (
      byteLength <= smallReplyBytes ||
      (this.store.usedBytes(owner) + byteLength <= maxCallerBytes &&
        this.bytes + byteLength <= maxTableBytes / 2)
    )
  }
}

const refuse = (limit: number) => encodeKeyError(new Overloaded({ bound: "idempotencyKeys", limit }))

/** The `detail` of a `CommandFailed` that no exception has caused. It is replicated, so it must not change. */
export const replyNotKept = "its reply was too large to be kept for a retry"

/** Without the failure's own message, which may differ between nodes. These texts are replicated, so they must not change. */
const encodeMissingReply = (index: LogClock["index"], answer: Uint8Array | CommandFailed): Uint8Array =>
  encodeKeyError(
    answer instanceof Uint8Array
      ? new CommandFailed({
          index,
          isApplied: isSuccess(answer),
          detail: replyNotKept
        })
      : new CommandFailed({
          index,
          isApplied: answer.isApplied,
          ...(answer.isOverLimit && { isOverLimit: true }),
          detail: "the log of the node has the reason"
        })
  )
