/** What lies between a remote client and the transport in memory: distance, and a load balancer. */
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"

type Transport = RaftClientTransport["Service"]

/** Returns a function that runs its argument later, in the order of the calls. */
const makeDelay = Effect.fnUntraced(function* (millis: number) {
  const clock = yield* Clock.Clock
  const queue = yield* Queue.unbounded<{ readonly dueMillis: number; readonly run: () => void }>()
  yield* Effect.gen(function* () {
    const { dueMillis, run } = yield* Queue.take(queue)
    const leftMillis = dueMillis - clock.currentTimeMillisUnsafe()
    if (leftMillis > 0) yield* Effect.sleep(leftMillis)
    run()
  }).pipe(Effect.forever, Effect.forkScoped)
  return (run: () => void) =>
    Queue.offerUnsafe(queue, { dueMillis: clock.currentTimeMillisUnsafe() + millis, run })
})

/** A request can then be on its way while its node stops. */
export const withDelay = (transport: Transport, oneWayMillis: number): Transport => ({
  ...transport,
  connect: Effect.fnUntraced(function* ({ handler, ...options }) {
    const [toNode, toClient] = [yield* makeDelay(oneWayMillis), yield* makeDelay(oneWayMillis)]
    yield* Effect.sleep(2 * oneWayMillis)
    const { handshake, send } = yield* transport.connect({
      ...options,
      handler: {
        onAnswers: (answers) => toClient(() => handler.onAnswers(answers)),
        onLost: (...loss) => toClient(() => handler.onLost(...loss))
      }
    })
    return { handshake, send: (request) => toNode(() => send(request)) }
  })
})

export const balancer = "balancer"

/**
 * The client reaches only `balancer`. That keeps it with one of `backends`, as a balancer does that hashes
 * the client's address, so the client never finds a better node. A backend that does not listen is skipped.
 */
export const behindBalancer = (
  transport: Transport,
  backends: () => ReadonlyArray<string>,
  hash: number
): Transport => ({
  ...transport,
  connect: (options) => {
    const connect = (place: number) =>
      Effect.suspend(() =>
        transport.connect({ ...options, endpoint: backends()[place % backends().length]! })
      )
    return options.endpoint === balancer ? Effect.catch(connect(hash), () => connect(hash + 1)) : Effect.never
  }
})
