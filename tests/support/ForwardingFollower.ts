/**
 * Lets a test send a remote client's commands through a follower.
 *
 * A follower answers the first command on a connection with a _redirect_: a `NotLeader` that names the
 * leader. Only if the client keeps sending commands on that connection does the follower forward them to the
 * leader (see `Redirects.ts` in the core). The wrapper in this file provokes the redirect itself, and hides
 * it from the client.
 */
import type { AcceptedConnection, ClientRequest, RaftClientService } from "@effect-raft/core/unstable"

/** The id of the wrapper's own request. It is far above the ids that the client of a test uses. */
const probeId = 2 ** 32 - 1

/**
 * Wraps a follower's service for clients, so that it forwards their commands from the start. On each new
 * connection, the wrapper sends a _probe_, which is a request to open a session. It holds the client's
 * requests back until the follower has answered the probe, normally with the redirect.
 */
export const afterRedirect = (follower: RaftClientService["Service"]): RaftClientService["Service"] => ({
  ...follower,
  accept: (options) => {
    // The client's requests that wait for the answer to the probe. Undefined once that has arrived.
    let held: Array<ClientRequest> | undefined = []
    // The requests that were held back and have since been passed on, by their ids.
    const released = new Map<number, ClientRequest>()

    const releaseHeld = () => {
      const requests = held!
      held = undefined
      for (const request of requests) released.set(request.id, request)
      connection.take(requests)
    }

    const connection: AcceptedConnection = follower.accept({
      ...options,
      answer: (answer) => {
        const isRedirect = answer._tag === "Failed" && answer.reason._tag === "NotLeader"
        if (isRedirect && released.has(answer.id)) {
          // If the caller isn't allowed to open a session, the probe is refused instead of redirected. The
          // redirect then hits the client's own request, so we send that again.
          connection.take([released.get(answer.id)!])
        } else if (answer.id === probeId) {
          releaseHeld()
        } else {
          options.answer(answer)
        }
      }
    })
    connection.take([{ _tag: "OpenSession", id: probeId }])

    return {
      ...connection,
      take: (requests) => {
        if (held === undefined) connection.take(requests)
        else held.push(...requests)
      }
    }
  }
})
