/**
 * Finds the new leader when the current one does not respond.
 *
 * A leader that hangs, or is disconnected from its peers, keeps its connections to clients open. The
 * transport closes them only after a long timeout, but the other nodes elect a new leader earlier. So the
 * client asks another node, which answers as soon as it knows another leader. If the old leader is only slow,
 * there is no answer and the client keeps it. If the node that was asked is the new leader, the client
 * continues to use this connection, which saves connecting again.
 *
 * Calls that were sent keep waiting for the old leader: only its answer tells the outcome of a command, and a
 * query may be what blocks it.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { NodeId } from "../../raft/model/NodeId.ts"
import { type Call, Connection } from "./Connection.ts"
import type { Dialer } from "./Dialer.ts"

/**
 * How long one node is asked, as a multiple of the stall timeout. Then another one is asked, which may know
 * more.
 */
const stallTimeoutsPerQuery = 10

/** While probes show that the leader is only slow, the time before the next one grows up to this multiple. */
const maxStallTimeouts = 20

/**
 * Retires `leader` when it is silent and another node knows of a new leader. Runs until it is interrupted.
 */
export const watch = Effect.fnUntraced(function* (leader: Connection, dialer: Dialer, stallMillis: number) {
  /** Each probe costs a connection, so a leader that is always slow must not be probed all the time. */
  let stallTimeoutMillis = stallMillis
  while (true) {
    yield* leader.isBusy.await
    yield* leader.hasAnswered.close
    yield* Effect.sleep(stallTimeoutMillis)
    if (Latch.isOpen(leader.hasAnswered) || !Latch.isOpen(leader.isBusy)) {
      // Slowly, because it is probed again as soon as this is too short.
      stallTimeoutMillis = Math.max(stallMillis, 0.9 * stallTimeoutMillis)
      continue
    }
    const other = dialer.endpoints.otherThan(leader.endpoint)
    if (other === undefined || leader.handshake === undefined) continue
    yield* ask(new Connection(other), leader, leader.handshake.nodeId, dialer).pipe(
      // If this node cannot help, the next round asks another one.
      Effect.ignore,
      Effect.raceFirst(leader.hasAnswered.await),
      Effect.timeoutOption(stallMillis * stallTimeoutsPerQuery)
    )
    if (Latch.isOpen(leader.hasAnswered))
      stallTimeoutMillis = Math.min(2 * stallTimeoutMillis, maxStallTimeouts * stallMillis)
  }
})

/**
 * Waits until `other` knows of a new leader, and retires `stalled`. Closes `other`, unless it is the
 * successor.
 */
const ask = (other: Connection, stalled: Connection, otherThan: NodeId, dialer: Dialer) => {
  let isSuccessor = false
  return Effect.gen(function* () {
    yield* other.open(dialer)
    const query: Call = {
      request: (id) => ({ _tag: "AwaitLeader", id, otherThan }),
      isQuery: true,
      answer: Deferred.makeUnsafe(),
      isSent: false
    }
    if (!other.send(query)) return
    const leaderAt = new TextDecoder().decode(yield* Deferred.await(query.answer))
    const problem = `${stalled.endpoint} is not responding and is no longer the leader`
    const next = leaderAt === "" ? { successor: other } : { leaderAt }
    isSuccessor = stalled.retire({ problem, state: "Down", ...next }) && leaderAt === ""
  }).pipe(Effect.ensuring(Effect.sync(() => isSuccessor || other.close("the probe has ended"))))
}
