/**
 * Compares the states of the members, like etcd's corruption check.
 *
 * All members apply the same commands in the same order, so their states at the same index are equal. If they differ,
 * the state machine is not deterministic, its code was changed without a new machine version, or a copy is damaged or
 * belongs to another cluster. Nothing else would detect this. So whenever the timestamps in the log enter a new
 * interval, which happens at the same entry on every member, each member computes a digest of its state and sends it
 * to the others. A member stops if its state differs from that of a majority. All other differences are logged and
 * counted.
 *
 * Lost digests are not sent again, and digests for different indexes are not compared.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import { StateDiverged } from "../../RaftError.ts"
import * as RaftMetrics from "../trace/RaftMetrics.ts"
import * as Quorum from "../consensus/Quorum.ts"
import type { LogIndex } from "../model/LogIndex.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type * as StateDigest from "../model/StateDigest.ts"
import * as TimeSlice from "../model/TimeSlice.ts"

/** A digest of a member's state after the entry at `index`. */
export interface DigestAt {
  readonly index: LogIndex
  readonly digest: number
}

export interface ConsistencyCheck {
  /** Call it for every applied entry. `begin` captures the current state. */
  readonly onApplied: (
    entry: { readonly index: LogIndex; readonly timestampMillis: number },
    begin: () => StateDigest.Steps
  ) => void
  /** The state was restored from a snapshot. `timestampMillis` is that of its last entry. */
  readonly onRestored: (timestampMillis: number) => void
  readonly onDigest: (from: NodeId, digest: DigestAt) => void
  readonly run: Effect.Effect<never, StateDiverged>
}

export const make = (options: {
  readonly self: NodeId
  readonly intervalMillis: number
  readonly nowMillis: () => number
  readonly membership: () => Membership.Membership
  /** Sends the digest to every other member. */
  readonly broadcast: (digest: DigestAt) => void
}): ConsistencyCheck => {
  const { intervalMillis, nowMillis, self } = options
  const changed = Latch.makeUnsafe(false)
  let nextMillis = 0
  let computing: { readonly index: LogIndex; readonly steps: StateDigest.Steps } | undefined
  let own: DigestAt | undefined
  /** The latest digest of each peer. */
  const digests = new Map<NodeId, DigestAt>()
  /** Members with a difference from `own` that has been logged. */
  const reported = new Set<NodeId>()

  const nextAfter = (timestampMillis: number): number =>
    (Math.floor(timestampMillis / intervalMillis) + 1) * intervalMillis

  const compare = Effect.suspend(() => {
    if (own === undefined) return Effect.void
    const { index } = own
    const { differing, isOutvoted } = compareDigests(self, own, digests, options.membership())
    const unreported = differing.filter((peer) => !reported.has(peer))
    if (unreported.length === 0) return Effect.void
    for (const peer of unreported) reported.add(peer)
    return Effect.andThen(
      Metric.update(RaftMetrics.stateDifferences, unreported.length),
      isOutvoted
        ? Effect.fail(new StateDiverged({ index, others: differing }))
        : Effect.logError(
            `At index ${index} the state of ${unreported.join(", ")} differs from the state of ${self}. A handler is not deterministic, or is not the same in all binaries`
          )
    )
  })

  const compute = Effect.gen(function* () {
    while (computing !== undefined) {
      const { index, steps } = computing
      const beganMillis = nowMillis()
      const digest = attempt(steps)
      if (digest === "Failed") computing = undefined
      else if (digest !== undefined) {
        computing = undefined
        own = { index, digest }
        reported.clear()
        options.broadcast(own)
      }
      yield* TimeSlice.restAfter(nowMillis() - beganMillis)
    }
  })

  return {
    onApplied: ({ index, timestampMillis }, begin) => {
      if (timestampMillis < nextMillis) return
      nextMillis = nextAfter(timestampMillis)
      if (computing !== undefined) return
      computing = { index, steps: begin() }
      changed.openUnsafe()
    },
    onRestored: (timestampMillis) => {
      nextMillis = nextAfter(timestampMillis)
    },
    onDigest: (from, digest) => {
      digests.set(from, digest)
      if (own?.index === digest.index) changed.openUnsafe()
    },
    run: Effect.forever(
      Effect.gen(function* () {
        yield* Latch.await(changed)
        changed.closeUnsafe()
        yield* compute
        yield* compare
      })
    )
  }
}

/**
 * A state that does not match its schema has no digest. The snapshotter reports the problem, and the node continues.
 */
const attempt = (steps: StateDigest.Steps): number | undefined | "Failed" => {
  try {
    return steps()
  } catch {
    return "Failed"
  }
}

/** The members with another digest than `own` at the same index, and whether a majority agrees on another one. */
export const compareDigests = (
  self: NodeId,
  own: DigestAt,
  digests: ReadonlyMap<NodeId, DigestAt>,
  membership: Membership.Membership
): { readonly differing: ReadonlyArray<NodeId>; readonly isOutvoted: boolean } => {
  const comparable = [...digests].filter(([, { index }]) => index === own.index)
  const differing = comparable.filter(([, { digest }]) => digest !== own.digest)
  const isOutvoted = differing.some(([, { digest }]) => {
    const votes = new Map(comparable.map(([peer, other]) => [peer, other.digest === digest]))
    return Quorum.isWon(Membership.votingSets(membership), votes.set(self, false))
  })
  return { differing: differing.map(([peer]) => peer), isOutvoted }
}
