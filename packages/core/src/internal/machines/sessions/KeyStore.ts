/** Where the idempotency keys of a `KeyTable` are: in memory, or in rows of a state on disk. */
import * as Bytes from "effect/Bytes"
import type { Table } from "../model/OnDisk.ts"
import { Reader, Writer } from "../../raft/wire/MessageBytes.ts"

export interface KeptKey {
  readonly owner: string
  readonly key: string
  readonly digest: number
  /** In `uptimeMillis`. */
  readonly expiresMillis: number
  /** What a retry gets. */
  readonly reply: Uint8Array
}

export interface KeyStore {
  get(id: string): KeptKey | undefined
  /** The key that expires first. */
  oldest(): KeptKey | undefined
  /** No stored key has its id, or expires later. */
  insert(kept: KeptKey): void
  delete(kept: KeptKey): void
  /** The sum of {@link sizeOf} for the keys of an owner. */
  usedBytes(owner: string): number
  /** Later changes do not affect the result. */
  snapshot(): { readonly sizeBytes: number; readonly chunks: Iterable<Uint8Array> }
}

/** Unambiguous, because an owner is a JSON array. */
export const toId = ({ key, owner }: Pick<KeptKey, "key" | "owner">): string => owner + key

const overheadBytes = 128

/** What a key counts towards the quotas. */
export const sizeOf = ({ key, owner, reply }: KeptKey): number =>
  overheadBytes + owner.length + key.length + reply.byteLength

const encoder = new TextEncoder()
const decoder = new TextDecoder()

const encode = ({ digest, expiresMillis, key, owner, reply }: KeptKey): Uint8Array => {
  const parts = [encoder.encode(owner), encoder.encode(key), reply]
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + 4 + part.byteLength, 16))
  const writer = new Writer(bytes, 0)
  writer.natural(digest)
  writer.natural(expiresMillis)
  for (const part of parts) writer.bytestring(part)
  return bytes
}

const read = (reader: Reader): KeptKey => ({
  digest: reader.natural(),
  expiresMillis: reader.natural(),
  owner: decoder.decode(reader.bytestring()),
  key: decoder.decode(reader.bytestring()),
  reply: reader.bytestring()
})

const decode = (record: Uint8Array | undefined): KeptKey | undefined =>
  record && read(new Reader(record, 0, record.byteLength))

const chunkBytes = 64 * 1024

function* toChunks(records: ReadonlyArray<Uint8Array>): Generator<Uint8Array> {
  for (let end = 0; end < records.length;) {
    const start = end
    for (let bytes = 0; end < records.length && bytes < chunkBytes; end++) bytes += records[end]!.byteLength
    yield Bytes.concat(records.slice(start, end))
  }
}

export class MemoryKeys implements KeyStore {
  /** In the order of their expiry. */
  private readonly records = new Map<string, Uint8Array>()
  private readonly usage = new Map<string, number>()
  private recordBytes = 0

  /** Begins with the keys of a snapshot, and throws if that is invalid. */
  constructor(saved: Uint8Array = new Uint8Array()) {
    const reader = new Reader(saved, 0, saved.byteLength)
    while (reader.remaining() > 0) this.insert(read(reader))
  }

  get(id: string): KeptKey | undefined {
    return decode(this.records.get(id))
  }

  oldest(): KeptKey | undefined {
    return decode(this.records.values().next().value)
  }

  insert(kept: KeptKey): void {
    const record = encode(kept)
    this.records.set(toId(kept), record)
    this.recordBytes += record.byteLength
    this.usage.set(kept.owner, this.usedBytes(kept.owner) + sizeOf(kept))
  }

  delete(kept: KeptKey): void {
    this.recordBytes -= this.records.get(toId(kept))!.byteLength
    this.records.delete(toId(kept))
    const left = this.usedBytes(kept.owner) - sizeOf(kept)
    if (left === 0) this.usage.delete(kept.owner)
    else this.usage.set(kept.owner, left)
  }

  usedBytes(owner: string): number {
    return this.usage.get(owner) ?? 0
  }

  snapshot() {
    const records = Array.from(this.records.values())
    return { sizeBytes: this.recordBytes, chunks: { [Symbol.iterator]: () => toChunks(records) } }
  }
}

/** A row for each key, and one with the usage of each owner, so that a start reads none of them. */
export class RowKeys implements KeyStore {
  /** A function, because a snapshot may replace the state. */
  private readonly table: () => Table

  constructor(table: () => Table) {
    this.table = table
  }

  get(id: string): KeptKey | undefined {
    return decode(this.table().get(id)?.value)
  }

  oldest(): KeptKey | undefined {
    return decode(this.table().scan("keys", { dueMillis: -1, sequence: 0 }, 1)[0]?.value)
  }

  insert(kept: KeptKey): void {
    const value = encode(kept)
    this.table().insert({
      id: toId(kept),
      key: undefined,
      group: "keys",
      dueMillis: kept.expiresMillis,
      value
    })
    this.addUsage(kept.owner, sizeOf(kept))
  }

  delete(kept: KeptKey): void {
    const table = this.table()
    table.delete(table.get(toId(kept))!.sequence)
    this.addUsage(kept.owner, -sizeOf(kept))
  }

  usedBytes(owner: string): number {
    return decodeUsage(this.table().get(owner)?.value)
  }

  /** The rows are in the snapshot of their state. */
  snapshot() {
    return { sizeBytes: 0, chunks: [] }
  }

  private addUsage(owner: string, bytes: number): void {
    const table = this.table()
    const row = table.get(owner)
    if (row !== undefined) table.delete(row.sequence)
    const used = decodeUsage(row?.value) + bytes
    if (used > 0)
      table.insert({
        id: owner,
        key: undefined,
        group: "usage",
        dueMillis: 0,
        value: encoder.encode(`${used}`)
      })
  }
}

const decodeUsage = (value: Uint8Array | undefined): number =>
  value === undefined ? 0 : Number(decoder.decode(value))
