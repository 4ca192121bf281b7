/**
 * Finds the new leader when the current one does not respond.
 *
 * A leader that hangs, or is disconnected from its peers, keeps its connections to clients open. The
 * transport closes them only after a long timeout, but the other nodes elect a new leader earlier. So the
 * client asks another node, which answers as soon as it knows another leader. If the old leader is only slow,
 * there is no answer and the client keeps it. The question then stays open, so further stalls cost nothing.
 * If the node that was asked is the new leader, the client continues to use this connection, which saves
 * connecting again.
 *
 * Calls that were sent keep waiting for the old leader: only its answer tells the outcome of a command, and a
 * query may be what blocks it.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { type Call, Connection } from "./Connection.ts"
import type { Dialer } from "./Dialer.ts"

/** How long a question stays open. Its connection is then closed, until the next stall. */
const maxProbeMillis = 30_000

/** Looking a few times is cheaper than a timer for each answer. */
const checksPerStall = 6

/**
 * Retires `leader` when it has stalled and another node knows of a new leader. Runs until it is interrupted.
 */
export const watch = Effect.fnUntraced(function* (leader: Connection, dialer: Dialer, stallMillis: number) {
  while (true) {
    yield* awaitStall(leader, stallMillis)
    const others = dialer.endpoints.otherThan(leader.endpoint)
    // A majority without the old leader includes at least one of any half of the others. Rounded up,
    // because one of them may be the old leader under another address.
    const concurrency = Math.max(1, Math.ceil(others.length / 2))
    // If a node cannot be asked, the next one takes its place.
    const askAll = Effect.forEach(others, (other) => Effect.ignore(ask(other, leader, dialer)), {
      concurrency
    })
    yield* Effect.timeoutOption(askAll, maxProbeMillis)
  }
})

/** Waits until calls have been pending for `stallMillis` without any answer. */
const awaitStall = Effect.fnUntraced(function* ({ hasAnswered, isBusy }: Connection, stallMillis: number) {
  let silentChecks = 0
  while (silentChecks < checksPerStall) {
    yield* isBusy.await
    yield* hasAnswered.close
    yield* Effect.sleep(stallMillis / checksPerStall)
    silentChecks = hasAnswered.isOpen() ? 0 : silentChecks + 1
  }
})

/** Waits until the node at `endpoint` knows of a new leader, and retires `stalled`. */
const ask = (endpoint: string, stalled: Connection, dialer: Dialer) =>
  Effect.flatMap(dialer.awaitHandshake(endpoint), (spare) =>
    Effect.acquireUseRelease(
      Effect.sync(() => new Connection(spare, dialer.endpoints)),
      Effect.fnUntraced(function* (other) {
        const otherThan = stalled.history.redirect?.leader ?? stalled.handshake.nodeId
        const query: Call = {
          request: (id) => ({ _tag: "AwaitLeader", id, otherThan }),
          isQuery: true,
          answer: Deferred.makeUnsafe(),
          isSent: false
        }
        if (!other.send(query)) return
        // A node that is the leader itself answers with no address.
        const leaderAt = new TextDecoder().decode(yield* Deferred.await(query.answer)) || endpoint
        const problem = `${stalled.endpoint} has stalled and is no longer the leader`
        other.retire({ problem, state: "Declined", isReusable: true })
        // The node that used to forward has become the leader itself.
        if (leaderAt === stalled.endpoint && otherThan !== stalled.handshake.nodeId)
          stalled.history.redirect = undefined
        else stalled.retire({ problem, state: stalled.isBusy.isOpen() ? "Down" : "Declined", leaderAt })
      }),
      (other) => Effect.sync(() => other.close("the probe has ended"))
    )
  )
