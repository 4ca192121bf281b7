/**
 * Ask ten nodes for their vote. Stop at five votes, or when all have answered.
 *
 * Go: the goroutines count under a lock, and wake the waiting one with a condition variable. Those that are
 * still asking when the election is decided continue.
 *
 * Effect: every answer goes into a queue, and one fiber counts, so the counters need no lock. The requests
 * belong to a Scope that closes with the decision, which interrupts those that are still unanswered.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { runAlone } from "./runAlone.ts"

export interface Tally {
  readonly granted: number
  readonly answered: number
}

const addAnswer = (tally: Tally, granted: boolean): Tally => ({
  granted: tally.granted + (granted ? 1 : 0),
  answered: tally.answered + 1
})

/** Counts until `needed` have granted their vote, or everyone has answered. */
export const countVotes = Effect.fnUntraced(function* (
  requests: ReadonlyArray<Effect.Effect<boolean>>,
  needed: number
) {
  const answers = yield* Queue.bounded<boolean>(requests.length)
  for (const request of requests) {
    yield* Effect.forkScoped(Effect.flatMap(request, (granted) => Queue.offer(answers, granted)))
  }
  let tally: Tally = { granted: 0, answered: 0 }
  while (tally.granted < needed && tally.answered < requests.length) {
    tally = addAnswer(tally, yield* Queue.take(answers))
  }
  return tally
}, Effect.scoped)

/** A voter that answers after `latencyMillis`. */
export const voter = (granted: boolean, latencyMillis: number): Effect.Effect<boolean> =>
  Effect.as(Effect.sleep(latencyMillis), granted)

/** Ten voters that answer 50 ms apart. Every third refuses, beginning with the first. */
const voters = Array.from({ length: 10 }, (_, peer) => voter(peer % 3 !== 0, 50 * (peer + 1)))

runAlone(import.meta, countVotes(voters, 5))
