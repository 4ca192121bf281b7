/** Helpers for the tests of snapshots and log compaction that use the single node of `Harness.ts`. */
import * as Build from "./Build.ts"
import type { Given, Subject } from "./Harness.ts"
import { followerOf } from "./Harness.ts"

/** The place of an entry in a log: `at(5, 2)` is the entry with index 5 and term 2. */
export const at = (index: number, term: number): Build.IndexAndTerm => ({ index, term })

/**
 * Settings with which a node compacts its log right up to its snapshot. By default, it keeps a _window_ of
 * trailing entries that the snapshot covers, for peers that are slightly behind.
 */
export const noTrailingEntries = { snapshotTrailingEntries: 0, snapshotTrailingBytes: 0 }

/**
 * A follower whose leader, n2, has told it that its log is committed up to `commit`, by default to the end.
 * Its settings are {@link noTrailingEntries}, unless `given` has a `config`.
 */
export const committedFollower = (given: Given & { readonly commit?: number }): Subject => {
  const node = followerOf("n2", { config: noTrailingEntries, ...given })
  const { lastIndex, lastTerm } = node.state.log
  const prev = at(lastIndex, lastTerm)
  const heartbeat = Build.appendEntries({ term: given.term, prev, commit: given.commit ?? lastIndex })
  return node.receives("n2", heartbeat)
}
