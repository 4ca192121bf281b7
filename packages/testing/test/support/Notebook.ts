/**
 * A small service on `Raft` for the tests of the test kit. Each command is a text, and each node keeps the
 * list of the texts that it has applied. A test can plant bugs in it through {@link Options}.
 *
 * The file also has three helpers that other tests of the kit use: `bytes`, `text` and `outcomeOf`.
 */
import { Raft } from "@effect-raft/core/Raft"
import type { RaftError } from "@effect-raft/core/RaftError"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"

/** Encodes a text as UTF-8. */
export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

/** Decodes UTF-8. */
export const text = (encoded: Uint8Array): string => new TextDecoder().decode(encoded)

export class Notebook extends Context.Service<
  Notebook,
  {
    /** Returns the text's log index as soon as it is in the leader's log, before it is committed. */
    readonly add: (text: string) => Effect.Effect<number, RaftError>
    /** The texts that this node has applied since it started. */
    readonly texts: () => Effect.Effect<Array<string>>
    /**
     * Returns `value` after `afterMillis`, by default 0. It doesn't use Raft, and serves to test remote
     * calls.
     */
    readonly echo: <A>(value: A, afterMillis?: number) => Effect.Effect<A>
    /** Dies with "a bug in a handler". */
    readonly crash: () => Effect.Effect<never>
  }
>()("test/Notebook") {}

/** Hooks into the _apply loop_, the fiber that takes the committed entries from `raft.applyCh`. */
export interface Options {
  /** Runs for each command, before it is applied. If it fails, the apply loop fails. */
  readonly onCommand?: (nodeId: string, text: string) => Effect.Effect<unknown, unknown>
  /** Wraps the apply loop, for example to catch its errors or to end it early. */
  readonly around?: (loop: Effect.Effect<never, unknown>) => Effect.Effect<unknown, unknown>
  /**
   * Called after each message of `applyCh`. Returns the snapshot to take at that index, or `undefined` for
   * none.
   */
  readonly snapshotAt?: (index: number, nodeId: string, texts: ReadonlyArray<string>) => string | undefined
}

/**
 * Runs the service on one node. It never restores a snapshot, so `texts` lacks the commands that one
 * replaces.
 */
export const layer = ({ around = (loop) => loop, onCommand, snapshotAt }: Options = {}) =>
  Layer.effect(
    Notebook,
    Effect.gen(function* () {
      const raft = yield* Raft
      const texts: Array<string> = []
      const applyNext = Effect.gen(function* () {
        const message = yield* Queue.take(raft.applyCh)
        if (message._tag === "Command") {
          yield* onCommand?.(raft.nodeId, text(message.command)) ?? Effect.void
          texts.push(text(message.command))
        }
        const snapshot = snapshotAt?.(message.index, raft.nodeId, texts)
        if (snapshot !== undefined) yield* raft.snapshot(message.index, bytes(snapshot))
      })
      yield* Effect.forkScoped(around(Effect.forever(applyNext)))
      return {
        add: (added) => Effect.map(raft.start(bytes(added)), ({ index }) => index),
        texts: () => Effect.succeed(texts),
        echo: (value, afterMillis = 0) => Effect.delay(Effect.succeed(value), afterMillis),
        crash: () => Effect.die(new Error("a bug in a handler"))
      }
    })
  )

/** Runs the body of a test, and returns the text with which it fails, or "passes". */
export const outcomeOf = <A, E>(test: Effect.Effect<A, E, Scope.Scope>): Effect.Effect<string> =>
  Effect.map(Effect.exit(Effect.scoped(test)), (exit) =>
    Exit.isSuccess(exit) ? "passes" : Cause.pretty(exit.cause)
  )
