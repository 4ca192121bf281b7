/**
 * A summary of a node's log, for visualizations and diagnostics.
 */
import type * as NodeState from "../consensus/NodeState.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { Term } from "../model/Term.ts"

/** The outline of a log, without its entries, for pages and tools that show several logs. */
export interface LogSummary {
  /** The last entry that was compacted into a snapshot. The log begins after it. */
  readonly baseIndex: LogIndex.LogIndex
  /** The last entry that is durable on this node. */
  readonly durableIndex: LogIndex.LogIndex
  /** The newest terms in the log, at most {@link maxTerms}, in order, with the first entry of each. */
  readonly terms: ReadonlyArray<{ readonly term: Term; readonly firstIndex: LogIndex.LogIndex }>
}

/** The maximum number of terms in a summary, so that its cost does not depend on the log. */
const maxTerms = 8

/** Summarizes a node's log. It walks back from the end of the log, one term at a time. */
export const of = ({ durability, log }: Pick<NodeState.NodeState, "durability" | "log">): LogSummary => {
  const terms: Array<LogSummary["terms"][number]> = []
  let lastIndexOfTerm = log.lastIndex
  while (lastIndexOfTerm > log.base.index && terms.length < maxTerms) {
    const term = RaftLog.termAt(log, lastIndexOfTerm)!
    // Terms never decrease along a log, so this term begins after the last entry of any lower term.
    const lastIndexBeforeTerm = RaftLog.lastIndexUpToTerm(log, lastIndexOfTerm, (term - 1) as Term)
    terms.unshift({ term, firstIndex: LogIndex.plus(lastIndexBeforeTerm, 1) })
    lastIndexOfTerm = lastIndexBeforeTerm
  }
  return { baseIndex: log.base.index, durableIndex: durability.durableIndex, terms }
}
