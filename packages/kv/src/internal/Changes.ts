/**
 * The items that `Kv.watch` and `Kv.follow` emit, and the options of both. A revision is the log index of a
 * write. All writes of one transaction have the same revision.
 */
import * as Schema from "effect/Schema"
import { Entry, Key } from "./store/Entry.ts"

/** The revision of a state of the store, which is that of its last write, or 0 before the first write. */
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
 * All changes to the watched range at one revision. An empty list reports progress: nothing in the range has
 * changed between the previous item and `revision`, so a later watch can resume after `revision`.
 */
export const Changes = Schema.TaggedStruct("Changes", {
  revision: StateRevision,
  changes: Schema.Array(Change)
})
export interface Changes extends Schema.Schema.Type<typeof Changes> {}

/** All entries that the watched range has at one revision. They replace all entries received earlier. */
export const Reset = Schema.TaggedStruct("Reset", { revision: StateRevision, entries: Schema.Array(Entry) })
export interface Reset extends Schema.Schema.Type<typeof Reset> {}

/** What a watch returns besides the changes. */
export interface WatchOptions {
  /**
   * Adds to each change the entry that the key had before it, if the node still has that entry. Default:
   * false.
   */
  readonly previous?: boolean
  /**
   * Adds an empty `Changes` from time to time. It says that nothing has changed up to its revision, so that
   * you can store that revision and resume from it later. Default: false.
   */
  readonly progress?: boolean
}
