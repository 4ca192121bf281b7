/**
 * Tasks that run on one node of a cluster at a time.
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { RaftError } from "./RaftError.ts"
import { RaftNode } from "./RaftNode.ts"

/**
 * Runs `task` on the leader: once in each term, interrupted when this node is no longer the leader. It starts when a
 * quorum has confirmed the leader, and this node has applied everything that was committed before.
 *
 * A leader that was disconnected or suspended may not know yet that there is another one, so two nodes can run the task
 * for a moment. Therefore each term has a fencing token, which is higher than all before. Pass it on to everything that
 * the task changes: commands of every state machine of the node take it as an option, and a token that is no longer valid makes them
 * fail with `StaleToken`; other systems should refuse a lower token than they have seen. A task that fails with
 * `StaleToken` has ended: `run` waits until this node is the leader again.
 *
 * Never succeeds. Fails with the error of the task, or when the node has stopped.
 *
 * @example
 * ```ts
 * import { Effect, Schedule, Schema } from "effect"
 * import { Leadership, StateMachine } from "@effect-raft/core"
 *
 * class Ticks extends StateMachine.Service<Ticks>()("app/Ticks", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Tick: { apply: (count) => ({ state: count + 1 }) } }
 * }) {}
 *
 * const ticking = Leadership.run((token) =>
 *   Ticks.use((ticks) => ticks.Tick({}, { token })).pipe(Effect.repeat(Schedule.spaced("1 second")))
 * )
 * ```
 *
 * @category functions
 * @since 0.1.0
 */
export const run = <A, E, R>(
  task: (token: number) => Effect.Effect<A, E, R>
): Effect.Effect<never, E | RaftError, R | RaftNode> =>
  RaftNode.use((node) => {
    const confirmed = Effect.retry(node.catchUp, Schedule.spaced("100 millis"))
    return node.statusChanges.pipe(
      Stream.map(({ role, term }) => (role === "Leader" ? term : undefined)),
      Stream.changes,
      Stream.switchMap((token) =>
        token === undefined
          ? Stream.never
          : Stream.fromEffect(Effect.andThen(confirmed, untilReplaced(task(token), token)))
      ),
      Stream.runDrain,
      // The stream ends when the Scope of the node closes; then this effect is interrupted.
      Effect.andThen(Effect.never)
    )
  })

/** The command of another leader may arrive before this node knows that there is one. */
const untilReplaced = <A, E, R>(task: Effect.Effect<A, E, R>, token: number): Effect.Effect<A, E, R> =>
  Effect.catchIf(
    task,
    (error) =>
      error instanceof RaftError && error.reason._tag === "StaleToken" && error.reason.token === token,
    () => Effect.never
  )
