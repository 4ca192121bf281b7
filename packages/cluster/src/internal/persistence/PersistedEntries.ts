/**
 * The entries of Effect's `BackingPersistence`.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import { ExpiringRecords } from "./ExpiringRecords.ts"

export const PersistedEntry = Schema.TaggedStruct("PersistedEntry", {
  /** The store id of `BackingPersistence`. */
  store: Schema.String,
  key: Schema.String,
  /** JSON. */
  value: Schema.String,
  /** The log's time from which the entry does not exist any more; `null` if it does not expire. */
  expiresMillis: Schema.NullOr(Schema.Finite)
})
export type PersistedEntry = typeof PersistedEntry.Type

export const NewEntry = Schema.Struct({
  key: Schema.String,
  value: Schema.String,
  ttlMillis: Schema.NullOr(Schema.Finite)
})

const maxBytes = 128 * 1024 * 1024

/** When an answer has so many characters, it gets no further value, because remote clients accept only answers of limited size. */
const maxAnswerLength = 1024 * 1024

/** The entries have reached their limit. Nothing was changed. */
export class EntriesFull extends Schema.TaggedError<EntriesFull>()("EntriesFull", {}) {
  override get message() {
    return `The persisted entries take ${maxBytes / 1024 / 1024} MiB, the largest size. Remove some, or give them a time to live`
  }
}

export class PersistedEntries {
  private readonly all: ExpiringRecords<PersistedEntry>

  constructor(limitBytes = maxBytes) {
    this.all = new ExpiringRecords({
      maxBytes: limitBytes,
      keyOf: ({ key, store }) => idOf(store, key),
      bytesOf: ({ key, store, value }) => store.length + key.length + value.length
    })
  }

  records(): Iterable<PersistedEntry> {
    return this.all.records()
  }

  restore(entry: PersistedEntry): void {
    this.all.set(entry)
  }

  /** Adds or replaces all entries, or none if there is no room. */
  set(
    store: string,
    entries: ReadonlyArray<typeof NewEntry.Type>,
    { timestampMillis }: ApplyMeta
  ): EntriesFull | undefined {
    const added = entries.map(({ key, ttlMillis, value }) => {
      const expiresMillis = ttlMillis === null ? null : timestampMillis + ttlMillis
      return PersistedEntry.make({ store, key, value, expiresMillis })
    })
    return this.all.add(added, timestampMillis) ? undefined : new EntriesFull()
  }

  /** The values of the first keys at `nowMillis`, in the order of the keys, as many as fit into an answer. */
  get(store: string, keys: ReadonlyArray<string>, nowMillis: number): ReadonlyArray<string | null> {
    const values: Array<string | null> = []
    let length = 0
    for (const key of keys) {
      if (length >= maxAnswerLength) break
      const value = this.all.get(idOf(store, key), nowMillis)?.value ?? null
      values.push(value)
      length += value?.length ?? 0
    }
    return values
  }

  remove(store: string, key: string): void {
    this.all.delete(idOf(store, key))
  }

  clear(store: string): void {
    for (const entry of this.all.records()) if (entry.store === store) this.remove(store, entry.key)
  }
}

/** The length separates the two, because they may have any characters. */
const idOf = (store: string, key: string): string => `${store.length}:${store}${key}`
