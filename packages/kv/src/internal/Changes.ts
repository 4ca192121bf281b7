/** What a watch delivers. */
import * as Schema from "effect/Schema"
import { Entry, Key } from "./store/Entry.ts"

/** The index of a command in the log, or 0 before the first write. */
const StateRevision = Schema.Natural

/**
 * A key was written. `previous` is the entry before the write, if it was requested; it is also absent if the
 * key is new.
 */
const Put = Schema.TaggedStruct("Put", { entry: Entry, previous: Schema.optionalKey(Entry) })

/** A key was deleted. `previous` is the deleted entry, if it was requested. */
const Delete = Schema.TaggedStruct("Delete", { key: Key, previous: Schema.optionalKey(Entry) })

/** A change to one key. */
export const Change = Schema.Union([Put, Delete])
export type Change = typeof Change.Type

/**
 * All changes to the range at one revision. An empty list means that nothing in the range has changed since
 * the previous item, so a later watch can continue after this one.
 */
export const Changes = Schema.TaggedStruct("Changes", {
  revision: StateRevision,
  changes: Schema.Array(Change)
})
export interface Changes extends Schema.Schema.Type<typeof Changes> {}

/** All entries of the range. They replace all entries received earlier. */
export const Reset = Schema.TaggedStruct("Reset", { revision: StateRevision, entries: Schema.Array(Entry) })
export interface Reset extends Schema.Schema.Type<typeof Reset> {}

/** What a watch returns besides the changes. */
export interface WatchOptions {
  /** Adds the entry before each change, if the node still has it. Default: false. */
  readonly previous?: boolean
  /**
   * Adds an empty `Changes` from time to time. It says that nothing has changed up to its revision, so that
   * you can store that revision and resume from it later. Default: false.
   */
  readonly progress?: boolean
}
