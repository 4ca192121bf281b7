/**
 * The part of the `Archiver` that follows a node's leadership. In each term in which the node leads, it runs
 * an `Uploader`, which uploads backups and the log to the cluster's history in the archive. If the node stops
 * while it leads, or soon afterwards, it first uploads its last writes.
 *
 * It also measures the _lag_ for the node's status: the age of the oldest write that cannot be restored yet.
 *
 * During a term, failed requests are retried (see `Problems`). The last upload is tried only once.
 */
import type { ArchiveStatus } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Uploader from "./Uploader.ts"

interface Parts extends Omit<Uploader.Parts, "history" | "isNewCluster"> {
  /** The name of the cluster's history. The node must already belong to a cluster. */
  readonly readHistory: Effect.Effect<string>
  /** Whether this node has just created the cluster. */
  readonly isNewCluster: () => boolean
}

/**
 * How much of its time to stop (`stopTimeoutMillis` in `Archiver`) the node spends waiting for the writes
 * that it has already accepted. Without a quorum, they would never be committed.
 */
const lastWritesTimeoutMillis = 1_000
/**
 * A node that stops within this time after it has ceased to lead still uploads its last writes. A stopping
 * leader transfers its leadership first, and cannot leave the upload to its successor, which may be stopping
 * too.
 */
const recentLeaderMillis = 30_000

/** A period in which this node leads, or has led. Its times are by the clock of the log. */
interface Term {
  /**
   * The time of the oldest write that the node could still read when the term began, or else the beginning of
   * the term. The lag is measured from here until there is an `uploader`.
   */
  readonly oldestMillis: number
  /** Set once the node has found out where the archive ends. */
  uploader?: Uploader.Uploader
  /** Set when the node loses its leadership, or the archiver stops. */
  endedMillis?: number
}

const hasRecentlyEnded = (term: Term | undefined, nowMillis: number): boolean =>
  term?.endedMillis !== undefined && nowMillis - term.endedMillis < recentLeaderMillis

/**
 * An overtaken uploader must not continue. Its next segment would begin long before the newest backup, where
 * readers don't look for the end of the history (see `Listing`), so an export would lack the last writes. If
 * the archive can't tell, the upload is still worth trying.
 */
const isOvertaken = (uploader: Uploader.Uploader): Effect.Effect<boolean> =>
  Effect.catch(uploader.isOvertaken, ({ message }) =>
    Effect.as(Effect.logWarning(`Cannot list the backups before the last upload: ${message}`), false)
  )

export const make = ({ isNewCluster, node, problems, readHistory, requests, settings, tail }: Parts) => {
  const source = node["~archive"]
  /** This node's current or most recent term as the leader. It is kept after it has ended, for `finish`. */
  let latestTerm: Term | undefined

  /** Reads where the archive ends, and returns an uploader that continues there. */
  const makeUploader = Effect.flatMap(readHistory, (history) =>
    Uploader.resume({
      node,
      history,
      tail,
      requests,
      problems,
      settings,
      isNewCluster: isNewCluster()
    })
  )

  /** Runs in each term in which this node leads, until it is interrupted. */
  const lead = Effect.gen(function* () {
    // Until this node has read the archive, it must assume that any write is missing there, because the
    // previous leader may have been unable to upload.
    const term: Term = { oldestMillis: tail.findWriteMillis(0) ?? source.logMillis() }
    latestTerm = term
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        term.endedMillis = source.logMillis()
      })
    )
    term.uploader = yield* problems.retry(
      "read where the archive ends",
      makeUploader,
      Uploader.maxBackoffMillis
    )
    return yield* term.uploader.run
  })

  /**
   * Waits briefly until the writes that the node has accepted are applied. `awaitApplied` covers only the
   * entries that are already in the log, but proposals may still be in the node's mailbox. `catchUp` comes
   * first, because its read passes through the mailbox behind them.
   */
  const awaitLastWrites = node.catchUp.pipe(
    Effect.andThen(source.awaitApplied),
    Effect.timeout(lastWritesTimeoutMillis),
    Effect.catch(() => Effect.logInfo("The next leader will archive the writes that are not committed yet"))
  )

  /**
   * Runs when the node is about to stop, after `lead` has ended. If the node leads or has recently led, it
   * uploads the last writes.
   */
  const finish = Effect.gen(function* () {
    // Nobody would archive a write that this node accepts from now on. Even a follower must refuse them,
    // because its ports stay open for a while, and it may still be elected.
    source.refuseProposals()
    const { role } = yield* node.status
    const hasRecentlyLed = hasRecentlyEnded(latestTerm, source.logMillis())
    if (role === "Shutdown" || (role !== "Leader" && !hasRecentlyLed)) return
    yield* awaitLastWrites
    // A node that has only just been elected may have no uploader yet, or only one from a term long ago.
    const recentUploader = hasRecentlyLed ? latestTerm?.uploader : undefined
    const canContinue = recentUploader !== undefined && !(yield* isOvertaken(recentUploader))
    const uploader = canContinue ? recentUploader : yield* makeUploader
    yield* uploader.finish
  })

  /** The term in which this node leads now, if it does. */
  const currentTerm = (): Term | undefined => (latestTerm?.endedMillis === undefined ? latestTerm : undefined)

  /** The age of the oldest write that cannot be restored yet, or `null` if this node does not lead. */
  const findLagMillis = (): ArchiveStatus["lagMillis"] => {
    const term = currentTerm()
    if (term === undefined) return null
    const oldestMillis = term.uploader === undefined ? term.oldestMillis : term.uploader.findOldestMillis()
    // A lag of 0 means that all writes are archived, so any other lag is at least 1.
    return oldestMillis === undefined ? 0 : Math.max(1, Math.round(source.logMillis() - oldestMillis))
  }

  /** Whether this node leads, but does not know yet where the archive ends. */
  const isLagEstimated = (): boolean => {
    const term = currentTerm()
    return term !== undefined && term.uploader === undefined
  }

  return { lead, finish, findLagMillis, isLagEstimated }
}
