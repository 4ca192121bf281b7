/**
 * Protects a sharded client (`Groups`) from a deployment in which someone has raised the number of groups
 * without splitting the data.
 *
 * An added group starts on an empty directory, so it cannot tell that it is not part of a new cluster. It
 * would answer for keys whose data is in another group. But group 0 exists under every count, and its nodes
 * refuse to start if the count has changed. So a client connects to the other groups only after a node of
 * group 0 has accepted it, which confirms the client's count. Until then, their dials fail with
 * `ConnectFailed`.
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import type { GroupId } from "../../raft/model/NodeId.ts"
import { ConnectFailed, type ConnectOptions, type RaftClientTransport } from "../ports/RaftClientTransport.ts"

type Transport = RaftClientTransport["Service"]

/** The check needs only the handshake, and sends no request. */
const idleHandler = { onAnswers: constVoid, onLost: constVoid }

/**
 * Wraps `transport`, so that a dial to any other group first runs the check. `groupId` and `endpoints` are
 * those of group 0. The check needs no quorum, and is not repeated once it has passed.
 */
export const around = (
  transport: Transport,
  groupId: GroupId,
  endpoints: ReadonlyArray<string>,
  connectTimeoutMillis: number
): Transport => {
  // The dials of all groups take turns, so that one successful check serves all of them.
  const oneAtATime = Semaphore.makeUnsafe(1)
  let isConfirmed = false

  /**
   * Connects to one node of group 0, and disconnects again. `options` are those of the dial that is waiting.
   */
  const shakeHands = (options: ConnectOptions, endpoint: string) =>
    // The cluster id in `options` belongs to the other group.
    transport.connect({ ...options, endpoint, groupId, clusterId: null, handler: idleHandler }).pipe(
      // A node that has lost its disk starts with any count, so it confirms nothing.
      Effect.filterOrFail(
        ({ handshake }) => handshake.clusterId !== null,
        () => new ConnectFailed({ endpoint, detail: "it does not belong to a cluster yet", isRefusal: false })
      )
    )

  const confirm = (options: ConnectOptions) =>
    Effect.suspend(() => {
      // Another dial may have passed the check while this one was waiting for its turn.
      if (isConfirmed) return Effect.void
      /** Reported in preference to other failures, because a refusal tells the user what to fix. */
      let firstRefusal: ConnectFailed | undefined
      const ask = (endpoint: string) =>
        shakeHands(options, endpoint).pipe(
          Effect.tapError((error) =>
            Effect.sync(() => {
              if (error.isRefusal) firstRefusal ??= error
            })
          ),
          Effect.scoped
        )
      /**
       * Asks the endpoints from `index` on, until one accepts. The next is asked when the previous one has
       * failed or has taken a connect timeout. Asking all at once would abandon handshakes, which nodes warn
       * about.
       */
      const askFrom = (index: number): ReturnType<typeof ask> => {
        const asked = ask(endpoints[index]!)
        if (index === endpoints.length - 1) return asked
        const hasFailed = Latch.makeUnsafe()
        return Effect.race(
          Effect.tapError(asked, () => hasFailed.open),
          Effect.andThen(Effect.timeoutOption(hasFailed.await, connectTimeoutMillis), () =>
            askFrom(index + 1)
          )
        )
      }
      return askFrom(0).pipe(
        Effect.map(() => {
          isConfirmed = true
        }),
        Effect.mapError((error) => firstRefusal ?? unconfirmed(error, groupId))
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
