/**
 * The Schemas of keys and revisions, and of an _entry_: a key with its value, as every part of the key-value
 * store returns it.
 */
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as KeyText from "./KeyText.ts"
import * as KvKey from "./KvKey.ts"
import { LeaseId } from "./LeaseId.ts"

/** The log index of a write, starting at 1. All writes of a transaction have the same revision. */
export const Revision = Schema.Natural.check(Schema.isGreaterThan(0))
export type Revision = typeof Revision.Type

/** Whether a number can be the revision of a write. */
export const isRevision = (number: number): boolean => Number.isSafeInteger(number) && number > 0

/** Whether a number can be the revision of a state: that of its last write, or 0 before the first write. */
export const isStateRevision = (number: number): boolean => number === 0 || isRevision(number)

const asBytes = SchemaTransformation.transform({ decode: KeyText.fromBytes, encode: KeyText.toBytes })

const ValidKey = Schema.String.check(Schema.makeFilter((key: string) => KvKey.validate(key)))

/**
 * A key in a command, a query or a reply. A key can be any bytes, and in its string, a byte that is not valid
 * UTF-8 is escaped as a lone surrogate (`KeyText`). Encoding that string as UTF-8 would replace the lone
 * surrogates, and so change the key. That is why a key is encoded as bytes.
 */
export const Key = Schema.Uint8Array.pipe(Schema.decodeTo(ValidKey, asBytes))

/**
 * The bound of a range. It is encoded like a `Key`, but need not be a valid key: it can be empty, for
 * example.
 */
export const Bound = Schema.Uint8Array.pipe(Schema.decodeTo(Schema.String, asBytes))

/**
 * A key with its value and its revision metadata.
 *
 * A small `value`, whether from a read or a watch, is a view of a buffer of a few kilobytes that also holds
 * the results of other callers. So copy it with `new Uint8Array(value)` before you use its `buffer`, or keep
 * it for a long time. In particular, transferring it to a worker or enqueuing it in a byte stream would empty
 * the other callers' values.
 */
export const Entry = Schema.Struct({
  key: Key,
  value: Schema.Uint8Array,
  /** The revision of the last write. */
  revision: Revision,
  /** The revision of the write that created the key. */
  createRevision: Revision,
  /** The number of writes since the key was created, starting at 1. */
  version: Revision,
  /** The lease that the key belongs to. */
  lease: Schema.NullOr(LeaseId)
})
export type Entry = typeof Entry.Type
