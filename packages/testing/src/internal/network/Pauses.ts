/**
 * The paused nodes of a `MemoryNetwork`. A paused node is like a suspended process: its sends, deliveries and
 * notifications wait, and run in their order when it resumes.
 */
import type { NodeId } from "@effect-raft/core/Identity"

export interface Pauses {
  /** Its keys are the nodes that are paused now. */
  readonly nodes: ReadonlyMap<NodeId, unknown>
  readonly pause: (node: NodeId) => void
  /** Ends the pause, and runs what has waited for that. */
  readonly resume: (node: NodeId) => void
  /** Calls `act` now, or when the node resumes. */
  readonly unlessPaused: (node: NodeId, act: () => void) => void
  /** The number of actions that wait, for all nodes together. */
  readonly waitingCount: () => number
}

/** At most this many messages and notifications wait for a paused node. Further ones are dropped. */
const maxWaitingActions = 100_000

export const make = (): Pauses => {
  /** The paused nodes, each with the actions that wait until it resumes. */
  const paused = new Map<NodeId, Array<() => void>>()

  return {
    nodes: paused,
    pause: (node) => {
      paused.getOrInsert(node, [])
    },
    resume: (node) => {
      const waiting = paused.get(node) ?? []
      paused.delete(node)
      for (const act of waiting) act()
    },
    unlessPaused: (node, act) => {
      const waiting = paused.get(node)
      if (waiting === undefined) act()
      else if (waiting.length < maxWaitingActions) waiting.push(act)
    },
    waitingCount: () => {
      let count = 0
      for (const waiting of paused.values()) count += waiting.length
      return count
    }
  }
}
