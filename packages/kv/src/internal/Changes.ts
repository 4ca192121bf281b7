/** What a watch delivers. */
import * as Schema from "effect/Schema"
import { Entry, Key } from "./store/Entry.ts"

/** The index of a command in the log, or 0 before the first write. */
const StateRevision = Schema.Natural

/** A key was written. `previous` is the entry before, if it was requested; it is also absent if the key is new. */
const Put = Schema.TaggedStruct("Put", { entry: Entry, previous: Schema.optionalKey(Entry) })

/** A key was deleted. `previous` is the deleted entry, if it was requested. */
const Delete = Schema.TaggedStruct("Delete", { key: Key, previous: Schema.optionalKey(Entry) })

/** One change of one key. */
export const Change = Schema.Union([Put, Delete])
export type Change = typeof Change.Type

/**
 * All changes of a revision in the range. Without changes, it says that nothing in the range has changed since the revision before, so a
 * later watch can continue after this one.
 */
export const Changes = Schema.TaggedStruct("Changes", {
  revision: StateRevision,
  changes: Schema.Array(Change)
})
export interface Changes extends Schema.Schema.Type<typeof Changes> {}

/** All entries of the range. They replace those that were received before. */
export const Reset = Schema.TaggedStruct("Reset", { revision: StateRevision, entries: Schema.Array(Entry) })
export interface Reset extends Schema.Schema.Type<typeof Reset> {}

/** What a watch returns beside the changes. */
export interface WatchOptions {
  /** Adds the entry before each change, if the node still has it. Default: false. */
  readonly previous?: boolean
  /**
   * Adds `Changes` without changes from time to time. They say that nothing has changed up to their revision, so that you can store it and
   * continue there later. Default: false.
   */
  readonly progress?: boolean
}
