/**
 * Tells the operator why a cluster has no leader, if the cause is that this node is outdated. Such a node has
 * a `Requirement` from `DirectoryCheck`, and helps to elect only a leader that meets it.
 *
 * A node that was merely down has a requirement too, and meets it as soon as a leader has sent it the missing
 * entries. So the requirement is reported, in the log and the status, only after some time without a leader.
 */
import type { RaftNode } from "@effect-raft/core/RaftNode"
import type { Requirement } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"

/** How long a node looks for a leader before it reports its requirement. */
const reportAfterMillis = 5_000

export interface OutdatedReport {
  /** The text for `archive.problem` in the node's status, while there is something to report. */
  readonly findProblem: () => string | undefined
  /** Watches whether the node has a leader, and logs the problem, until it is interrupted. */
  readonly run: Effect.Effect<void>
}

export const make = (node: RaftNode["Service"], requirement: Requirement): OutdatedReport => {
  /** True once the node has had no leader for `reportAfterMillis`, and until it has one again. */
  let isLeaderOverdue = false

  const findProblem = (): string | undefined =>
    isLeaderOverdue && node["~archive"].lacksRequiredEntry()
      ? `it does not help to elect a leader, because ${requirement.problem}`
      : undefined

  const onLeaderFound = Effect.sync(() => {
    isLeaderOverdue = false
  })

  const onLeaderLost = Effect.gen(function* () {
    yield* Effect.sleep(reportAfterMillis)
    isLeaderOverdue = true
    const problem = findProblem()
    if (problem !== undefined)
      yield* Effect.logError(`${node.nodeId} has a problem with the archive: ${problem}`)
  })

  const run = node.statusChanges.pipe(
    Stream.map(({ leader }) => leader !== null),
    Stream.changes,
    // `switchMap` interrupts the sleep of `onLeaderLost` if the node finds a leader in time.
    Stream.switchMap((hasLeader) => Stream.fromEffect(hasLeader ? onLeaderFound : onLeaderLost)),
    Stream.runDrain,
    // The stream fails only when the node has failed, which `RaftNode.failure` reports.
    Effect.ignore
  )

  return { findProblem, run }
}
