/**
 * The actor: the fiber that owns a node's state. It handles the mail in turns, and passes the results to the
 * other fibers.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type { Application } from "../Application.ts"
import type { Action } from "../consensus/Action.ts"
import type { LogIndex } from "../model/LogIndex.ts"
import type { RaftCalls } from "./RaftCalls.ts"
import { announce, hasStatusChanged, isPersist, type Node } from "./Node.ts"
import { Outbox } from "./Outbox.ts"
import type { Peers } from "./Peers.ts"
import * as RoleFibers from "./RoleFibers.ts"
import type { Snapshots } from "./Snapshots.ts"
import * as Turn from "./Turn.ts"

/**
 * Runs until the mailbox is closed. At each `yield*` other fibers may run, and the actor may be interrupted.
 * So there must be none between taking a batch and `calls.settle`, or the callers in that batch would never
 * get an answer.
 */
export const run = Effect.fnUntraced(function* (
  node: Node,
  peers: Peers,
  calls: RaftCalls,
  snapshots: Snapshots,
  application: Omit<Application, "apply">
) {
  const outbox = new Outbox(peers.send)
  const roles = yield* RoleFibers.make(node, peers.send, snapshots)
  let { snapshotIndex } = node.recovered
  while (true) {
    const batch = yield* Queue.takeAll(node.mailbox.queue)
    const turn = Turn.run(node, snapshots, batch)
    const { actions, after, before } = turn
    calls.settle(turn)

    outbox.release(actions, after.durability.durableSeq)
    if (actions.some(isPersist)) yield* Queue.offerAll(node.writes, actions.filter(isPersist))
    snapshotIndex = installedIndex(actions) ?? snapshotIndex
    if (after.commitIndex > before.commitIndex)
      yield* Queue.offer(node.applyCh, { log: after.log, commitIndex: after.commitIndex, snapshotIndex })
    if (hasStatusChanged(before, after)) yield* announce(node)
    application.onTurn?.(turn)
    snapshots.onTurn(turn)
    yield* peers.onTurn(turn)
    yield* roles.reconcile(after)

    // The runtime yields after a number of steps, however long they take. Sockets and timers come before the
    // next turn.
    if (Queue.sizeUnsafe(node.mailbox.queue) > 0) yield* Effect.yieldNow
  }
}, Effect.scoped)

/** The last index of the leader's snapshot, if the turn installed one. */
const installedIndex = (actions: ReadonlyArray<Action>): LogIndex | undefined =>
  actions.findLast((action) => action._tag === "RestoreMachine")?.snapshot.lastIndex
