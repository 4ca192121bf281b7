/**
 * Puts a network delay or a load balancer between a remote client and the nodes, for the matrix of planned
 * operations (`Matrix.ts`). Both are wrappers around the client's in-memory transport, which has neither.
 */
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"

type Transport = RaftClientTransport["Service"]

/**
 * Makes one direction of a slow connection: a function that runs each callback `millis` after it was passed.
 * The callbacks run in order, and those that are still waiting when the Scope closes are dropped.
 */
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

/**
 * Delays each request, each answer and the news of a lost connection by `oneWayMillis`. This lets a node stop
 * while a request is still on its way to it.
 */
export const withDelay = (transport: Transport, oneWayMillis: number): Transport => ({
  ...transport,
  connect: Effect.fnUntraced(function* ({ handler, ...options }) {
    const toNode = yield* makeDelay(oneWayMillis)
    const toClient = yield* makeDelay(oneWayMillis)
    // Connecting takes one round trip.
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

/** The endpoint that a client behind the load balancer must be configured with. */
export const balancer = "balancer"

/**
 * Puts the client behind a load balancer, which chooses one of the current `backends` for each connection.
 *
 * `hash` stands for a hash of the client's address: as long as the backends don't change, the client always
 * gets the same one, and so cannot find a better node by reconnecting. If the connection to that backend
 * fails, the balancer tries the next one. An attempt to connect directly to a node hangs forever.
 */
export const behindBalancer = (
  transport: Transport,
  backends: () => ReadonlyArray<string>,
  hash: number
): Transport => ({
  ...transport,
  connect: (options) => {
    if (options.endpoint !== balancer) return Effect.never
    const connectToBackend = (index: number) =>
      Effect.suspend(() => {
        const endpoints = backends()
        return transport.connect({ ...options, endpoint: endpoints[index % endpoints.length]! })
      })
    return Effect.catch(connectToBackend(hash), () => connectToBackend(hash + 1))
  }
})
