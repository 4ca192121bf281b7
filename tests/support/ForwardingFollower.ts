import type { AcceptedConnection, ClientRequest, RaftClientService } from "@effect-raft/core/unstable"

const firstId = 2 ** 32 - 1

/**
 * A follower's service on which each connection has already been redirected, so that its commands are
 * forwarded.
 */
export const afterRedirect = (follower: RaftClientService["Service"]): RaftClientService["Service"] => ({
  ...follower,
  accept: (options) => {
    let held: Array<ClientRequest> | undefined = []
    const sent = new Map<number, ClientRequest>()
    const connection: AcceptedConnection = follower.accept({
      ...options,
      answer: (answer) => {
        if (answer._tag === "Failed" && answer.reason._tag === "NotLeader" && sent.has(answer.id))
          // This caller may not open a session, so its own request was redirected.
          return connection.take([sent.get(answer.id)!])
        if (answer.id !== firstId) return options.answer(answer)
        const requests = held!
        held = undefined
        for (const request of requests) sent.set(request.id, request)
        return connection.take(requests)
      }
    })
    connection.take([{ _tag: "OpenSession", id: firstId }])
    return {
      ...connection,
      take: (requests) => (held === undefined ? connection.take(requests) : void held.push(...requests))
    }
  }
})
