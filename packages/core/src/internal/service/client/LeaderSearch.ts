/**
 * Looks for a direct connection to the leader while a follower forwards a client's commands. `Router` runs
 * the search for its current connection.
 *
 * Forwarding costs an extra hop, so one slow dial to the leader must not leave a client with the follower for
 * good. But a client behind a tunnel may never reach the leader. So calls do not wait for the search, and it
 * dials less and less often.
 */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import type { Connection } from "./Connection.ts"
import type { Dialer } from "./Dialer.ts"

/** The pause before a dial doubles from the first of these to the second. */
const firstPauseMillis = 1000
const maxPauseMillis = 60_000

/**
 * Waits until the client stays with a follower after a redirect. Then searches, and retires `current` once it
 * has reached the leader. Runs until it is interrupted.
 */
export const run = Effect.fnUntraced(function* (current: Connection, dialer: Dialer) {
  const { isRedirected } = current
  yield* isRedirected.await
  while (true) {
    yield* isRedirected.close
    // Another redirect restarts the search with short pauses, because a new leader may be within reach.
    yield* Effect.raceFirst(search(current, dialer), isRedirected.await)
  }
})

/** Dials one possible address of the leader after each pause. Runs until it is interrupted. */
const search = Effect.fnUntraced(function* (current: Connection, dialer: Dialer) {
  const { endpoints } = dialer
  const { history } = current
  for (let attempt = 0; ; attempt++) {
    const pauseMillis = Math.min(maxPauseMillis, firstPauseMillis * 2 ** attempt)
    yield* Effect.sleep(yield* Random.nextBetween(pauseMillis / 2, pauseMillis))
    // An idle client loses nothing by the extra hop, so it does not dial.
    yield* current.isBusy.await
    const { redirect } = history
    if (redirect === undefined) continue
    // The leader may also be behind one of the endpoints, such as a published port or a load balancer.
    const candidates = endpoints.findLeaderAddresses(redirect.leaderAt, current.endpoint)
    const endpoint = candidates[attempt % candidates.length]!
    // A failed dial changes nothing: the follower keeps forwarding.
    const spare = yield* Effect.orElseSucceed(dialer.awaitHandshake(endpoint), () => undefined)
    if (spare === undefined) continue
    if (spare.handshake.nodeId !== redirect.leader) {
      spare.close()
    } else if (spare.handshake.leaderAt !== null) {
      // This is the node that was named, but it now names another leader. Stop looking for it, unless a newer
      // redirect has arrived during the dial. If the current node is not the new leader, it redirects the
      // next command, which restarts the search.
      if (history.redirect === redirect) history.redirect = undefined
      spare.close()
    } else {
      // The connection to the leader stays open as a spare, where the router finds it when it follows
      // `leaderAt`.
      endpoints.isLeaderHidden = false
      current.retire({
        problem: `${current.endpoint} is not the leader`,
        state: "Declined",
        leaderAt: endpoint
      })
    }
  }
})
