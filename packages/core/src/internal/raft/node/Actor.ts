/**
 * The _actor_: the one fiber that changes a node's Raft state. `Raft.start` forks it.
 *
 * It works in turns (see `Turn`). In each, it takes all _mail_ from its mailbox: messages from peers, timers,
 * completed writes and callers' requests. `Turn.run` applies the pure rules of Raft to that batch, which
 * gives a new state and a list of _actions_. The actor then carries out the actions, or passes them on to
 * other fibers, so that it never waits for the disk, the network or the state machine. If the actor fails,
 * the node stops.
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
import * as QuietLog from "./QuietLog.ts"
import * as RoleFibers from "./RoleFibers.ts"
import type { Snapshots } from "./Snapshots.ts"
import * as Turn from "./Turn.ts"

/**
 * Runs until the mailbox is closed.
 *
 * There must be no `yield*` between taking a batch and `calls.settle`. At each `yield*` other fibers may run,
 * and the actor may be interrupted. The calls in the batch have left the mailbox by then, and until
 * `calls.settle` has recorded or answered them, their callers could be left without an answer.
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
  const quietLog = yield* QuietLog.start(node, application)
  // The last index of the snapshot with which the node started, or of the latest one from a leader.
  let { snapshotIndex } = node.recovered
  while (true) {
    const batch = yield* Queue.takeAll(node.mailbox.queue)
    const turn = Turn.run(node, snapshots, batch)
    const { actions, after, before } = turn
    calls.settle(turn)

    // Send the messages, except those that must wait for a write, and feed the log writer and the applier.
    outbox.release(actions, after.durability.durableSeq)
    if (actions.some(isPersist)) yield* Queue.offerAll(node.writes, actions.filter(isPersist))
    snapshotIndex = installedSnapshotIndex(actions) ?? snapshotIndex
    if (after.commitIndex > before.commitIndex)
      yield* Queue.offer(node.applyCh, { log: after.log, commitIndex: after.commitIndex, snapshotIndex })

    // Let the rest of the node react. `roles` runs the current role's fibers, such as its timers.
    if (hasStatusChanged(before, after)) yield* announce(node)
    application.onTurn?.(turn)
    snapshots.onTurn(turn)
    if (after.commitIndex > before.commitIndex) quietLog.onCommitted()
    yield* peers.onTurn(turn)
    yield* roles.reconcile(after)

    // If more mail is waiting, `takeAll` would return at once. Effect preempts a fiber only after a number of
    // steps, however long they take, so yield here to let sockets and timers run before the next turn.
    if (Queue.sizeUnsafe(node.mailbox.queue) > 0) yield* Effect.yieldNow
  }
}, Effect.scoped)

/** The last index of the leader's snapshot, if the turn installed one. */
const installedSnapshotIndex = (actions: ReadonlyArray<Action>): LogIndex | undefined =>
  actions.findLast((action) => action._tag === "RestoreMachine")?.snapshot.lastIndex
