/**
 * One WebSocket, from its upgrade until it closes or falls silent. Each socket has its own RpcClient, because
 * Effect's reconnection neither resets its backoff nor leaves a server that answers only pings.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as RpcClient from "effect/rpc/RpcClient"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import { constPong } from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Socket from "effect/socket/Socket"
import * as Fragments from "../Fragments.ts"
import * as Rpcs from "../Rpcs.ts"
import * as Tokens from "../Tokens.ts"

export type Group = ReturnType<typeof Rpcs.make>

export interface OpenSocket extends Rpcs.Hello {
  readonly call: RpcClient.RpcClient.Flat<RpcGroup.Rpcs<Group>, unknown>
  /** Opens when the socket has ended. Open it to move to the next server. */
  readonly ended: Latch.Latch
  /** Completes at the next sign that a large message is moving, in either direction. */
  readonly awaitProgress: Effect.Effect<void>
  readonly closeCode: () => number | undefined
  /** Closes the socket before its Scope does, and interrupts its calls. */
  readonly close: Effect.Effect<void>
}

const pingTimeoutMillis = 5_000

/** The slowest link that a page supports: 3.5 kB a second. */
const minBytesPerMilli = 3.5

/**
 * A fragment counts as a pong, because the real one waits behind the large message.
 *
 * Some proxies, and the throttling in a browser's developer tools, hold a message back until it is complete.
 * The server can't report the progress of such an upload. So until it does, the page answers its own pings
 * with `receive`, for as long as the slowest link would need.
 */
const makeSerialization = (
  clock: Clock.Clock,
  progress: Latch.Latch,
  receive: (frame: string) => void
): RpcSerialization.RpcSerialization["Service"] => ({
  ...RpcSerialization.json,
  makeUnsafe: () => {
    const json = RpcSerialization.json.makeUnsafe()
    const join = Fragments.makeJoiner()
    let upload: { readonly id: unknown; readonly untilMillis: number } | undefined
    let ownFragments = 0

    const encode = (message: unknown) => {
      const { _tag, id } = message as { readonly _tag: string; readonly id?: unknown }
      const text = json.encode(message)!
      const nowMillis = clock.currentTimeMillisUnsafe()
      if (text.length > Fragments.maxLength)
        upload = { id, untilMillis: nowMillis + text.length / minBytesPerMilli }
      else if (_tag === "Ping" && upload !== undefined && nowMillis < upload.untilMillis) {
        ownFragments++
        receive(Fragments.empty)
      }
      return text
    }

    const decode = (frame: string | Uint8Array) => {
      if (frame === Fragments.empty) {
        if (ownFragments > 0) ownFragments--
        else upload = undefined
      }
      const text = join(frame as string)
      if (text === undefined) {
        Effect.runSync(progress.release)
        return [constPong]
      }
      const messages = json.decode(text) as ReadonlyArray<{ readonly requestId?: unknown }>
      if (messages.some(({ requestId }) => requestId === upload?.id)) upload = undefined
      return messages
    }
    return { encode, decode }
  }
})

const connect = Effect.fnUntraced(function* (
  group: Group,
  url: string,
  token: string | undefined,
  timeoutMillis: number
): Effect.fn.Return<Omit<OpenSocket, "close"> | undefined, never, Scope.Scope> {
  const [ended, progress] = [Latch.makeUnsafe(), Latch.makeUnsafe()]
  const opened = Latch.makeUnsafe()
  let closeCode: number | undefined
  let created: WebSocket | undefined
  const create = Effect.sync(() => {
    created = new WebSocket(url, token === undefined ? [] : Tokens.toProtocols(token))
    created.addEventListener("close", ({ code }) => (closeCode = code))
    return created
  })
  const serialization = makeSerialization(yield* Clock.Clock, progress, (data) =>
    created?.dispatchEvent(new MessageEvent("message", { data }))
  )
  const socket = yield* Socket.fromWebSocket(
    Effect.acquireRelease(create, (webSocket) => Effect.sync(() => webSocket.close(1000))),
    { openTimeout: timeoutMillis, disableReconnects: true }
  )
  const protocol = yield* RpcClient.makeProtocolSocket({
    pingInterval: 2_000,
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
  return yield* opened.whenOpen(Effect.timeout(call(Rpcs.hello, {}), pingTimeoutMillis)).pipe(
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

/** Returns `undefined` if the server cannot be reached, or refuses. A browser does not say which. */
export const open = Effect.fnUntraced(function* (
  ...args: Parameters<typeof connect>
): Effect.fn.Return<OpenSocket | undefined, never, Scope.Scope> {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const [socket, close] = [yield* Scope.provide(connect(...args), scope), Scope.close(scope, Exit.void)]
  if (socket === undefined) yield* close
  return socket && { ...socket, close }
})
