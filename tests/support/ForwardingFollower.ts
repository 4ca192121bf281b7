import type { ClientRequest, RaftClientService } from "@effect-raft/core/unstable"

const firstId = 2 ** 32 - 1

/**
 * A follower's service on which each connection has already been redirected, so that its commands are
 * forwarded.
 */
export const afterRedirect = (follower: RaftClientService["Service"]): RaftClientService["Service"] => ({
  ...follower,
  accept: (options) => {
    let held: Array<ClientRequest> | undefined = []
    const connection = follower.accept({
      ...options,
      answer: (answer) => {
        if (answer.id !== firstId) return options.answer(answer)
        const requests = held!
        held = undefined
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
