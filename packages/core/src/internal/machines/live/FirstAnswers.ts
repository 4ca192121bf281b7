/**
 * Makes the first answer of a live query linearizable. A new subscription has no item until it has passed a
 * _read barrier_: a linearizable read that queries nothing, and only waits until this node has applied all
 * writes that were acknowledged before it began (Raft thesis, section 6.4).
 *
 * The read must begin after the subscription, or it could miss a write that the subscriber has just made. So
 * a subscription cannot join a read that is under way. Instead, all subscriptions that arrive during one read
 * share the next. Thousands of subscribers that reconnect at once then cost only two reads.
 *
 * If a read fails, so do all subscriptions that share it.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { SpecificReason } from "../../../RaftError.ts"
import { UnconfirmedRead } from "../sessions/Channel.ts"
import type { Subscription } from "../model/Handler.ts"

/**
 * Wraps a subscription so that it has no item until its read has succeeded. If the read fails, `next` throws
 * {@link UnconfirmedRead}. In both cases, `onReady` is called when the read has ended.
 */
export type AfterBarrier = <Item>(answers: Subscription<Item>, onReady: () => void) => Subscription<Item>

type ReadResult = Result.Result<void, SpecificReason>

/** Tells one subscription how its read has ended. */
type Listener = (result: ReadResult) => void

export const make = (
  readBarrier: Effect.Effect<void, SpecificReason>,
  runFork: (effect: Effect.Effect<void>) => unknown
): AfterBarrier => {
  /** The subscriptions whose read has not begun yet. Each read takes this set, and leaves a new one. */
  let nextBatch = new Set<Listener>()
  /** Whether a fiber is running `readForAll`. */
  let isReading = false

  const readForAll = Effect.gen(function* () {
    while (nextBatch.size > 0) {
      const batch = nextBatch
      nextBatch = new Set()
      const result = yield* Effect.result(readBarrier)
      for (const listener of batch) listener(result)
    }
    isReading = false
  })

  return (answers, onReady) => {
    /** `undefined` until the read of this subscription has ended. */
    let readResult: ReadResult | undefined
    const listener: Listener = (result) => {
      readResult = result
      onReady()
    }
    // `close` needs the set that the listener is in, even after `readForAll` has replaced `nextBatch`.
    const batch = nextBatch
    batch.add(listener)
    if (!isReading) {
      isReading = true
      runFork(readForAll)
    }
    return {
      next: () => {
        if (readResult === undefined) return undefined
        if (Result.isFailure(readResult)) throw new UnconfirmedRead(readResult.failure)
        return answers.next()
      },
      close: () => {
        batch.delete(listener)
        answers.close()
      }
    }
  }
}
