/**
 * Ignore a reply that comes too late.
 *
 * Go: while a goroutine waits for a vote, the node may have begun another term. So after each call it
 * compares the term in which it asked with the current one. Without this, an old vote counts.
 *
 * Effect: a reply is an event with the term of its request, and one function compares the terms of all
 * events. Only this function makes new states, so the comparison cannot be forgotten.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { runAlone } from "./runAlone.ts"

export interface State {
  readonly currentTerm: number
  readonly votes: number
  /** How many replies were ignored as stale. */
  readonly dropped: number
}

export type Event =
  /** The election timer fired. */
  | { readonly _tag: "Campaign" }
  /** A peer answered the vote request that was sent in `requestTerm`. */
  | { readonly _tag: "Reply"; readonly requestTerm: number; readonly granted: boolean }

/** Returns the next state. A candidate votes for itself, and drops replies to requests of another term. */
export const step = (state: State, event: Event): State => {
  switch (event._tag) {
    case "Campaign":
      return { ...state, currentTerm: state.currentTerm + 1, votes: 1 }
    case "Reply":
      if (event.requestTerm !== state.currentTerm) return { ...state, dropped: state.dropped + 1 }
      return event.granted ? { ...state, votes: state.votes + 1 } : state
  }
}

/** Simulates a peer that grants its vote after `latencyMillis`. The reply carries the term of the request. */
const requestVote = (events: Queue.Enqueue<Event>, requestTerm: number, latencyMillis: number) =>
  Effect.delay(Queue.offer(events, { _tag: "Reply", requestTerm, granted: true }), latencyMillis)

/**
 * Campaigns in term 1 and, 100 ms later, in term 2. The reply in term 1 takes `latencyMillis`, and the reply
 * in term 2 takes 10 ms. Returns the state after both have arrived.
 */
export const campaignTwice = Effect.fnUntraced(function* (latencyMillis: number) {
  const events = yield* Queue.bounded<Event>(16)
  const bothReplied = yield* Deferred.make<State>()
  let state: State = { currentTerm: 0, votes: 0, dropped: 0 }
  let replies = 0
  const actor = Queue.take(events).pipe(
    Effect.flatMap((event) => {
      state = step(state, event)
      if (event._tag === "Reply") replies += 1
      return replies === 2 ? Deferred.succeed(bothReplied, state) : Effect.void
    }),
    Effect.forever
  )
  yield* Effect.forkScoped(actor)
  yield* Queue.offer(events, { _tag: "Campaign" })
  yield* Effect.forkScoped(requestVote(events, 1, latencyMillis))
  yield* Effect.sleep("100 millis")
  yield* Queue.offer(events, { _tag: "Campaign" })
  yield* Effect.forkScoped(requestVote(events, 2, 10))
  return yield* Deferred.await(bothReplied)
}, Effect.scoped)

runAlone(import.meta, Effect.all({ inTime: campaignTwice(50), late: campaignTwice(300) }))
