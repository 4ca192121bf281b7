/**
 * The phase `Comparing` of `StartCheck`: gets a verdict on whether a node that has just started has the same
 * state as its peers.
 *
 * The node catches up, and asks the leader for a `Check` entry. Every member computes the digests (hashes) of
 * its states after that entry, and sends them to the others. Such an exchange is a _round_, and
 * `DigestComparison` turns it into a _verdict_. Nothing fails here: the node keeps asking until a round has a
 * verdict, and `StartCheck` acts on that.
 */
import * as Effect from "effect/Effect"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { countsAsVoter, otherVoters } from "../../raft/consensus/NodeState.ts"
import * as Quorum from "../../raft/consensus/Quorum.ts"
import type * as LogIndex from "../../raft/model/LogIndex.ts"
import { until } from "../../util/Condition.ts"
import type { Replicas } from "../replica/Replicas.ts"
import type { CheckedNode, Peers } from "./CheckedNode.ts"
import * as ConsistencyCheck from "./ConsistencyCheck.ts"
import * as DigestComparison from "./DigestComparison.ts"

/**
 * How long a learner that reaches too few voters waits before it warns. At first they may still be
 * connecting.
 */
const unreachableWarningMillis = 10_000

/** The longest time that such a learner waits between two requests for a `Check` entry. */
const maxBackoffMillis = 60_000

/** The verdict of the round at `index`. */
export type Verdict = DigestComparison.StartVerdict & { readonly index: LogIndex.LogIndex }

/** Catches up, and waits for a verdict. Returns `undefined` if this node has become the only voter. */
export const run = (
  node: CheckedNode,
  replicas: Replicas,
  peers: Peers
): Effect.Effect<Verdict | undefined> => {
  const { config, nowMillis, owner } = node
  const isOnlyVoter = () => Quorum.isAlone(node.state())

  const compareWithPeers = Effect.fnUntraced(function* () {
    /**
     * The last entry that this node may have missed while it was down. Only a round after it counts, because
     * an earlier one would not cover all of those entries. It is unknown until the node has tried to catch
     * up.
     */
    let missedIndex: number | undefined = undefined
    const hasReachedRound = () =>
      missedIndex !== undefined && replicas.clock.index > missedIndex && isRoundUnderWay(missedIndex)
    // A running migration delays the `Check` entry, perhaps for hours. The node may be ready in that time, or
    // a cluster whose nodes were all restarted would have no ready node.
    node.setCheckHeldUp(() => node.health.runningMigration() !== undefined && !hasReachedRound())

    missedIndex = yield* findMissedIndex()
    return yield* awaitVerdict(missedIndex)
  })

  /** Tries to catch up, and returns the last index that this node may have missed while it was down. */
  const findMissedIndex = Effect.fnUntraced(function* () {
    while (!isOnlyVoter()) {
      const hasCaughtUp = yield* Effect.isSuccess(peers.readBarrier)
      if (hasCaughtUp) break
      // On a node that keeps lagging, every read times out. But if the leader has confirmed one, its index
      // still tells how far the log was committed.
      if (node.reads.lastReadIndex !== undefined) break
      yield* Effect.sleep(config.heartbeatIntervalMillis)
    }
    return Math.max(replicas.clock.index, node.reads.lastReadIndex ?? 0)
  })

  /**
   * Requests `Check` entries until a round after `missedIndex` has a verdict, or this node is the only voter.
   * A request may be lost, and a round may end without a verdict. But each request makes every member compute
   * its digests, so it is repeated only when the previous one has had its chance.
   */
  const awaitVerdict = Effect.fnUntraced(function* (missedIndex: number) {
    const findVerdict = () =>
      roundsAfter(missedIndex)
        .map(judge)
        .find((verdict) => verdict !== undefined)
    const beganMillis = nowMillis()
    /**
     * The leader's commit index shortly after the last request. Until this node has applied that far, the
     * requested entry may still be in its backlog.
     */
    let backlogIndex = 0
    /** The earliest time for the next request. It applies only while too few voters are reachable. */
    let retryAtMillis = beganMillis
    let hasWarned = false
    while (!isOnlyVoter() && findVerdict() === undefined) {
      const waitedMillis = nowMillis() - beganMillis
      const missing = findMissingVoters(roundsAfter(missedIndex).at(-1))
      if (missing.length > 0 && waitedMillis >= unreachableWarningMillis && !hasWarned) {
        hasWarned = true
        yield* Effect.logWarning(
          "This node must compare its state with a majority of the voters before it is ready, " +
            `but it cannot reach ${missing.join(", ")}. Check those nodes and the network`
        )
      }
      const isBackingOff = missing.length > 0 && nowMillis() < retryAtMillis
      const shouldRequest =
        !isBackingOff && replicas.clock.index >= backlogIndex && !isRoundUnderWay(missedIndex)
      if (shouldRequest) {
        peers.requestCheck()
        // The backoff is as long as the whole wait so far, so it doubles with each request.
        retryAtMillis = nowMillis() + Math.min(waitedMillis, maxBackoffMillis)
      }
      const untilVerdict = until(peers.rounds, () => findVerdict() !== undefined)
      yield* Effect.timeoutOption(untilVerdict, config.electionTimeoutMillis)
      if (shouldRequest) backlogIndex = node.health.leaderCommitIndex()
    }
    return findVerdict()
  })

  const judge = (round: ConsistencyCheck.Round): Verdict | undefined => {
    const { digests, index, reports } = round
    const verdict = DigestComparison.judgeStart(
      owner.nodeId,
      digests,
      reports,
      node.state(),
      hasTimedOut(round),
      peers.isDatabase
    )
    return verdict === undefined ? undefined : { ...verdict, index }
  }

  const roundsAfter = (missedIndex: number) =>
    SubscriptionRef.getUnsafe(peers.rounds).filter(({ index }) => index > missedIndex)

  /** Whether the node has given up waiting for the digests of more peers in this round. */
  const hasTimedOut = (round: ConsistencyCheck.Round) =>
    ConsistencyCheck.isOver(round, nowMillis(), config.electionTimeoutMillis)

  /** Whether this node is computing its digests, or still waits for those of its peers. */
  const isRoundUnderWay = (missedIndex: number) =>
    peers.isComputing() || !roundsAfter(missedIndex).every(hasTimedOut)

  /**
   * A node that doesn't count as a voter, such as a learner, passes only if a majority of the voters agrees
   * with it. If it reaches too few voters for that, this returns those that it cannot reach. The list is
   * empty in all other cases, and before the first round.
   */
  const findMissingVoters = (lastRound: ConsistencyCheck.Round | undefined) => {
    const state = node.state()
    if (lastRound === undefined || countsAsVoter(state, owner.nodeId)) return []
    const missing = otherVoters(state).filter(
      (id) => !node.peers.connected.has(id) && !lastRound.reports.has(id)
    )
    return Quorum.isQuorum(state, (id) => !missing.includes(id)) ? [] : missing
  }

  return compareWithPeers()
}
