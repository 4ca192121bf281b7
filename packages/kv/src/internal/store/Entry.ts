/** A key with its value, as every part of the store returns it. */
import * as Schema from "effect/Schema"
import * as KvKey from "./KvKey.ts"

/** The log index of a write, from 1. All writes of a transaction have the same revision. */
export const Revision = Schema.Natural.check(Schema.isGreaterThan(0))
export type Revision = typeof Revision.Type

/** Whether a number can be a revision. */
export const isRevision = (number: number): boolean => Number.isSafeInteger(number) && number > 0

/** Whether a number can be the revision of a state, which is 0 before the first write. */
export const isStateRevision = (number: number): boolean => number === 0 || isRevision(number)

/** A key; see `KvKey`. */
export const Key = Schema.String.check(Schema.makeFilter((key: string) => KvKey.problemWith(key)))

/** A key with its value and its history in numbers. */
export const Entry = Schema.Struct({
  key: Key,
  value: Schema.Uint8Array,
  /** The revision of the last write. */
  revision: Revision,
  /** The revision of the write that created the key. */
  createRevision: Revision,
  /** The number of writes since the key was created, from 1. */
  version: Revision,
  /** The lease that the key belongs to, which is the revision of the command that granted it. */
  lease: Schema.NullOr(Revision)
})
export type Entry = typeof Entry.Type
