/**
 * Keeps a client away from groups that were added by raising the count.
 *
 * Such a group starts on an empty directory, so it cannot tell that it is not part of a new cluster, and
 * would answer for keys whose data is elsewhere. But group 0 exists under every count, and its nodes refuse
 * to start with another one. So a client connects to the other groups only after one node of group 0 has
 * accepted it.
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import type { GroupId } from "../../raft/model/NodeId.ts"
import { ConnectFailed, type ConnectOptions, type RaftClientTransport } from "../ports/RaftClientTransport.ts"

type Transport = RaftClientTransport["Service"]

const handler = { onAnswers: constVoid, onLost: constVoid }

/**
 * `groupId` and `endpoints` are those of group 0. The check needs no quorum, and is not repeated once it has
 * passed.
 */
export const around = (
  transport: Transport,
  groupId: GroupId,
  endpoints: ReadonlyArray<string>,
  connectTimeoutMillis: number
): Transport => {
  const oneAtATime = Semaphore.makeUnsafe(1)
  let isConfirmed = false

  const confirm = (options: ConnectOptions) =>
    Effect.suspend(() => {
      if (isConfirmed) return Effect.void
      let refusal: ConnectFailed | undefined
      const ask = (endpoint: string) =>
        transport.connect({ ...options, endpoint, groupId, clusterId: null, handler }).pipe(
          // A node that has lost its disk accepts any count.
          Effect.filterOrFail(
            ({ handshake }) => handshake.clusterId !== null,
            () =>
              new ConnectFailed({ endpoint, detail: "it does not belong to a cluster yet", isRefusal: false })
          ),
          Effect.tapError((error) => Effect.sync(() => (refusal ??= error.isRefusal ? error : undefined))),
          Effect.scoped
        )
      // The next node is asked when one fails or is slow. Not all at once: nodes warn about handshakes that
      // are abandoned.
      const askFrom = (at: number): ReturnType<typeof ask> => {
        if (at === endpoints.length - 1) return ask(endpoints[at]!)
        const failed = Latch.makeUnsafe()
        return Effect.race(
          Effect.tapError(ask(endpoints[at]!), () => failed.open),
          Effect.andThen(Effect.timeoutOption(failed.await, connectTimeoutMillis), () => askFrom(at + 1))
        )
      }
      return askFrom(0).pipe(
        Effect.map(() => void (isConfirmed = true)),
        Effect.mapError((error) => refusal ?? unconfirmed(error, groupId))
      )
    })

  return {
    validateAddress: transport.validateAddress,
    connect: (options) =>
      isConfirmed || options.groupId === groupId
        ? transport.connect(options)
        : Effect.andThen(oneAtATime.withPermit(confirm(options)), transport.connect(options))
  }
}

const unconfirmed = ({ detail, endpoint }: ConnectFailed, groupId: GroupId) =>
  new ConnectFailed({
    endpoint,
    detail: `${detail}. A node of group ${groupId} must first confirm the number of groups. If the count was changed without a split, these nodes refuse to start: set it back to the previous count`,
    isRefusal: false
  })
