/**
 * A small service on `Raft` for the tests of the kit: a list of texts, with mistakes that a test can switch
 * on.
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

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
export const text = (encoded: Uint8Array): string => new TextDecoder().decode(encoded)

export class Notebook extends Context.Service<
  Notebook,
  {
    /** Returns as soon as the text is in the leader's log. */
    readonly add: (text: string) => Effect.Effect<number, RaftError>
    readonly texts: () => Effect.Effect<Array<string>>
    /** Returns its argument after a while. */
    readonly echo: <A>(value: A, afterMillis?: number) => Effect.Effect<A>
    readonly crash: () => Effect.Effect<never>
  }
>()("test/Notebook") {}

export interface Options {
  /** Runs for each command, before it is applied. */
  readonly onCommand?: (nodeId: string, text: string) => Effect.Effect<unknown, unknown>
  /** Wraps the apply loop. */
  readonly around?: (loop: Effect.Effect<never, unknown>) => Effect.Effect<unknown, unknown>
  /** The node's snapshot at an index, if it takes one. */
  readonly snapshotAt?: (index: number, nodeId: string, texts: ReadonlyArray<string>) => string | undefined
}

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
