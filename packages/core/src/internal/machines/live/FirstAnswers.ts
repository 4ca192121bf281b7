/**
 * Makes the first answer of a live query linearizable: it waits for a read that began after the subscription
 * (thesis, section 6.4). All subscriptions that arrive during one read share the next, so thousands that
 * reconnect take two places in the mailbox.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { SpecificReason } from "../../../RaftError.ts"
import { UnconfirmedRead } from "../sessions/Channel.ts"
import type { Subscription } from "../model/Handler.ts"

/** The result has no item until the read is confirmed, and throws {@link UnconfirmedRead} if that fails. */
export type AfterBarrier = <Item>(answers: Subscription<Item>, onReady: () => void) => Subscription<Item>

type Outcome = Result.Result<void, SpecificReason>

export const make = (
  readBarrier: Effect.Effect<void, SpecificReason>,
  runFork: (effect: Effect.Effect<void>) => unknown
): AfterBarrier => {
  let waiting = new Set<(outcome: Outcome) => void>()
  let isReading = false

  const readForAll = Effect.gen(function* () {
    while (waiting.size > 0) {
      const round = waiting
      waiting = new Set()
      const outcome = yield* Effect.result(readBarrier)
      for (const onOutcome of round) onOutcome(outcome)
    }
    isReading = false
  })

  return (answers, onReady) => {
    let outcome: Outcome | undefined
    const onOutcome = (ofRead: Outcome): void => {
      outcome = ofRead
      onReady()
    }
    const round = waiting.add(onOutcome)
    if (!isReading) {
      isReading = true
      runFork(readForAll)
    }
    return {
      next: () => {
        if (outcome === undefined) return undefined
        if (Result.isFailure(outcome)) throw new UnconfirmedRead(outcome.failure)
        return answers.next()
      },
      close: () => {
        round.delete(onOutcome)
        answers.close()
      }
    }
  }
}
