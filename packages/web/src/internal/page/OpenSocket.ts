/**
 * One WebSocket from a browser page to a server, from its upgrade until it closes or stops answering pings.
 * It never reconnects: `Connection` opens another one. Each socket has its own RpcClient, because Effect's
 * own reconnection neither resets its backoff nor leaves a server that answers only pings.
 *
 * On a slow link, a large message can delay a pong beyond the ping timeout. `FragmentSerialization` keeps the
 * socket from ending because of that.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as RpcClient from "effect/rpc/RpcClient"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Socket from "effect/socket/Socket"
import * as Rpcs from "../Rpcs.ts"
import * as Tokens from "../Tokens.ts"
import * as FragmentSerialization from "./FragmentSerialization.ts"

export type Group = ReturnType<typeof Rpcs.make>

export interface OpenSocket extends Rpcs.Hello {
  /** Calls an RPC by its name. */
  readonly call: RpcClient.RpcClient.Flat<RpcGroup.Rpcs<Group>, unknown>
  /** Opens when the socket has ended. Open it to move to the next server. */
  readonly ended: Latch.Latch
  /** Completes at the next sign that a large message is moving, in either direction. */
  readonly awaitProgress: Effect.Effect<void>
  /** The code of the WebSocket's `close` event, once there has been one. */
  readonly closeCode: () => number | undefined
  /** Closes the socket before its Scope does, and interrupts its calls. */
  readonly close: Effect.Effect<void>
}

const pingIntervalMillis = 2_000
/** How long the page waits for a pong, and for the reply to its first call. */
const pingTimeoutMillis = 5_000

/** The WebSocket close code for a connection that ends without an error (RFC 6455). */
const normalClosure = 1000

/**
 * Opens the WebSocket, and makes the call `hello`, which tells the page whose login the socket has. Returns
 * `undefined` if the socket ends first, or if that call fails or times out.
 */
const connect = Effect.fnUntraced(function* (
  group: Group,
  url: string,
  token: string | undefined,
  timeoutMillis: number
): Effect.fn.Return<Omit<OpenSocket, "close"> | undefined, never, Scope.Scope> {
  const ended = Latch.makeUnsafe()
  const progress = Latch.makeUnsafe()
  const opened = Latch.makeUnsafe()
  let closeCode: number | undefined
  /** The browser's WebSocket, once `socket` has run `create`. Simulated frames are dispatched on it. */
  let created: WebSocket | undefined
  const create = Effect.sync(() => {
    created = new WebSocket(url, token === undefined ? [] : Tokens.toProtocols(token))
    created.addEventListener("close", ({ code }) => {
      closeCode = code
    })
    return created
  })
  const serialization = FragmentSerialization.make(yield* Clock.Clock, progress, (data) =>
    created?.dispatchEvent(new MessageEvent("message", { data }))
  )
  const socket = yield* Socket.fromWebSocket(
    Effect.acquireRelease(create, (webSocket) => Effect.sync(() => webSocket.close(normalClosure))),
    { openTimeout: timeoutMillis, disableReconnects: true }
  )
  const protocol = yield* RpcClient.makeProtocolSocket({
    pingInterval: pingIntervalMillis,
    pingTimeout: pingTimeoutMillis,
    retryPolicy: Schedule.recurs(0)
  }).pipe(
    Effect.provideService(Socket.Socket, socket),
    Effect.provideService(RpcSerialization.RpcSerialization, serialization),
    Effect.provideService(RpcClient.ConnectionHooks, {
      onConnect: Effect.asVoid(opened.open),
      onDisconnect: Effect.asVoid(ended.open)
    })
  )
  const call = yield* RpcClient.make(group, { flatten: true, disableTracing: true }).pipe(
    Effect.provideService(RpcClient.Protocol, protocol)
  )
  const greet = Effect.timeout(call(Rpcs.hello, {}), pingTimeoutMillis)
  return yield* opened.whenOpen(greet).pipe(
    Effect.matchCause({
      onSuccess: (hello) => ({
        ...hello,
        call,
        ended,
        awaitProgress: progress.await,
        closeCode: () => closeCode
      }),
      onFailure: () => undefined
    }),
    Effect.raceFirst(Effect.as(ended.await, undefined))
  )
})

/**
 * Opens a socket, which lasts until its `close` runs or the Scope closes. Returns `undefined` if the server
 * cannot be reached or refuses the connection; a browser does not say which of the two happened.
 */
export const open = Effect.fnUntraced(function* (
  ...args: Parameters<typeof connect>
): Effect.fn.Return<OpenSocket | undefined, never, Scope.Scope> {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const socket = yield* Scope.provide(connect(...args), scope)
  const close = Scope.close(scope, Exit.void)
  if (socket === undefined) {
    yield* close
    return undefined
  }
  return { ...socket, close }
})
