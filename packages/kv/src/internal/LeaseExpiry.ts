/**
 * Ends leases that were not renewed: the leader proposes the command `LeaseExpire` when the next one is due.
 *
 * While there are leases, it also proposes it once a second. A term counts only up to its last entry, so
 * otherwise the time of an idle cluster would be lost with each election.
 *
 * Only the log's time counts, so the command removes nothing if it comes too early, and another node may propose it too.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { KvMachine } from "../KvMachine.ts"
import { minTtlMillis } from "./store/Leases.ts"

type KvRaft = (typeof KvMachine.Raft)["Service"]

/** Ends leases as long as this node is the leader. Ends with the node. */
export const run = (raft: KvRaft): Effect.Effect<void> =>
  raft.changes.pipe(
    Stream.map(({ role, term }) => (role === "Leader" ? term : undefined)),
    Stream.changes,
    Stream.switchMap((term) => (term === undefined ? Stream.empty : Stream.fromEffect(whileLeader(raft)))),
    Stream.runDrain,
    // The node logs why it has failed.
    Effect.ignore,
    Effect.annotateLogs({ fiber: "leaseExpiry" })
  )

/** The time between two commands while there are leases. A lease that is granted during a pause is not due at its end. */
const longestPauseMillis = minTtlMillis

/** The log's time can be slower than the clock. */
const shortestPauseMillis = 20

/** Ends leases that are due. */
export const whileLeader = (raft: Pick<KvRaft, "propose" | "read">): Effect.Effect<never, RaftError> =>
  Effect.gen(function* () {
    const read = raft.read(({ leases }) => leases.remainingMillis(), { consistency: "stale" })
    while (true) {
      let remainingMillis = yield* read
      if (remainingMillis !== Infinity) {
        yield* raft.propose({ _tag: "LeaseExpire" })
        remainingMillis = yield* read
      }
      // With 0, more leases have ended than one command removes.
      if (remainingMillis > 0)
        yield* Effect.sleep(Math.min(Math.max(remainingMillis, shortestPauseMillis), longestPauseMillis))
    }
  }).pipe(Effect.retry(Schedule.spaced(longestPauseMillis)))
