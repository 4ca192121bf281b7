/**
 * One WebSocket at a time, to the servers in turn. Each socket has its own RpcClient, because Effect's reconnection neither
 * resets its backoff nor leaves a server that answers only pings.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Predicate from "effect/Predicate"
import * as Schedule from "effect/Schedule"
import * as RpcClient from "effect/rpc/RpcClient"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Socket from "effect/socket/Socket"
import type { ApiError } from "../../ApiError.ts"
import type * as Rpcs from "../Rpcs.ts"

export type Group = ReturnType<typeof Rpcs.make>

export interface OpenSocket {
  readonly call: RpcClient.RpcClient.Flat<RpcGroup.Rpcs<Group>, unknown>
  /** Opens when the socket has ended. Open it to move to the next server. */
  readonly ended: Latch.Latch
  readonly closeCode: () => number | undefined
}

/**
 * Whether a call moves the page to the next server after so many 503 or 504 in a row. If that has not helped three times, it
 * does so rarely, because each move interrupts the calls that work.
 */
export const shouldMove = (failures: number) => failures % (failures <= 9 ? 3 : 20) === 0

/** A socket that has lasted so long resets the backoff. */
const stableMillis = 5_000

export const makeError = (status: number, outcome: ApiError["outcome"], message: string): ApiError => ({
  _tag: "ApiError",
  status,
  outcome,
  message
})

export const noReply = makeError(504, "unknown", "No server has answered in time.")

export const isApiError = (error: unknown): error is ApiError => Predicate.isTagged(error, "ApiError")

/** The server gives a `RaftError` one of these statuses only if it `isRetryable`. */
export const isRetryable = (error: unknown) => isApiError(error) && [503, 504].includes(error.status)

/** The declared error or `ApiError` of a failed call. A server that stops can end its calls with an interruption. */
export const toError = (cause: Cause.Cause<unknown>): unknown => {
  const error = Cause.squash(cause)
  if (Cause.hasInterruptsOnly(cause) || Predicate.isTagged(error, "RpcClientError")) return noReply
  if (Cause.hasFails(cause)) return error
  const message = `The page may be of another release than the server; reload it. ${String(error)}`
  return makeError(500, "unknown", message)
}

/** The jitter keeps the pages of a stopped server from arriving at the next one together. */
export const backOff = (failures: number) =>
  Effect.sleep(Math.min(2_000, 100 * 2 ** failures) * (1 - Math.random() / 2))

export const make = (group: Group, urls: ReadonlyArray<string>, onChange: () => void) => {
  let current: OpenSocket | undefined
  const available = Latch.makeUnsafe()
  const isOpen = () => current !== undefined && !Latch.isOpen(current.ended)

  const connect = Effect.fnUntraced(function* (url: string) {
    const [opened, ended] = [Latch.makeUnsafe(), Latch.makeUnsafe()]
    let closeCode: number | undefined
    const open = Effect.sync(() => {
      const webSocket = new WebSocket(url)
      webSocket.addEventListener("close", ({ code }) => (closeCode = code))
      return webSocket
    })
    const socket = yield* Socket.fromWebSocket(
      Effect.acquireRelease(open, (webSocket) => Effect.sync(() => webSocket.close(1000))),
      { openTimeout: 3_000, disableReconnects: true }
    )
    const protocol = yield* RpcClient.makeProtocolSocket({
      pingInterval: 2_000,
      pingTimeout: 5_000,
      retryPolicy: Schedule.recurs(0)
    }).pipe(
      Effect.provideService(Socket.Socket, socket),
      Effect.provideService(RpcSerialization.RpcSerialization, RpcSerialization.json),
      Effect.provideService(RpcClient.ConnectionHooks, {
        onConnect: Effect.asVoid(opened.open),
        onDisconnect: Effect.asVoid(ended.open)
      })
    )
    const call = yield* RpcClient.make(group, { flatten: true, disableTracing: true }).pipe(
      Effect.provideService(RpcClient.Protocol, protocol)
    )
    yield* Effect.raceFirst(opened.await, ended.await)
    current = { call, ended, closeCode: () => closeCode }
    yield* available.release
    onChange()
    yield* ended.await
    onChange()
  }, Effect.scoped)

  const run = Effect.gen(function* () {
    let failures = 0
    for (let attempt = 0; ; attempt++) {
      const startMillis = yield* Clock.currentTimeMillis
      yield* connect(urls[attempt % urls.length]!)
      failures = (yield* Clock.currentTimeMillis) - startMillis >= stableMillis ? 0 : failures + 1
      yield* backOff(failures)
    }
  })

  const awaitSocket: Effect.Effect<OpenSocket> = Effect.suspend(() =>
    isOpen() ? Effect.succeed(current!) : Effect.andThen(available.await, awaitSocket)
  )

  return { run, awaitSocket, isOpen }
}

export type Connection = ReturnType<typeof make>
