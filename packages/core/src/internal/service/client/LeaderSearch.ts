/**
 * Looks for the leader while a follower forwards a client's commands, which costs a hop. One slow dial must
 * not leave a client there for good. But behind a tunnel the search never succeeds, so it runs beside the
 * calls, and less and less often.
 */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import type { Connection } from "./Connection.ts"
import type { Dialer } from "./Dialer.ts"

/** The pause before a dial doubles from the first of these to the second. */
const firstPauseMillis = 1000
const maxPauseMillis = 60_000

/** Retires `current` when another connection has reached its leader. Runs until it is interrupted. */
export const run = Effect.fnUntraced(function* (current: Connection, dialer: Dialer) {
  const { isRedirected } = current
  yield* isRedirected.await
  while (true) {
    yield* isRedirected.close
    // A new leader may be within reach, so its search begins with short pauses again.
    yield* Effect.raceFirst(search(current, dialer), isRedirected.await)
  }
})

const search = Effect.fnUntraced(function* (current: Connection, dialer: Dialer) {
  const { endpoints } = dialer
  const { history } = current
  for (let attempt = 0; ; attempt++) {
    const pauseMillis = Math.min(maxPauseMillis, firstPauseMillis * 2 ** attempt)
    yield* Effect.sleep(yield* Random.nextBetween(pauseMillis / 2, pauseMillis))
    yield* current.isBusy.await
    const { redirect } = history
    if (redirect === undefined) continue
    // The leader may also be behind one of the endpoints, such as a published port or a load balancer.
    const candidates = endpoints.findLeaderAddresses(redirect.leaderAt, current.endpoint)
    const endpoint = candidates[attempt % candidates.length]!
    // A failure changes nothing: the follower keeps forwarding.
    const spare = yield* Effect.orElseSucceed(dialer.awaitHandshake(endpoint), () => undefined)
    if (spare?.handshake.nodeId !== redirect.leader) spare?.close()
    else if (spare.handshake.leaderAt !== null) {
      // It no longer leads. If the current node doesn't lead either, it names the new leader at the next
      // command.
      if (history.redirect === redirect) history.redirect = undefined
      spare.close()
    } else {
      endpoints.isLeaderHidden = false
      current.retire({
        problem: `${current.endpoint} is not the leader`,
        state: "Declined",
        leaderAt: endpoint
      })
    }
  }
})
