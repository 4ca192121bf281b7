/**
 * The protocol of a page's WebSocket (`packages/web/src/internal/Rpcs.ts`), for clients that send whatever
 * they are told to.
 */
import * as Fragments from "@effect-raft/web/internal/Fragments"
import * as Patches from "@effect-raft/web/internal/Patches"
import * as Rpcs from "@effect-raft/web/internal/Rpcs"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { WebSocket } from "ws"

const toRequest = (id: number | string, tag: string, payload: unknown, more: object = {}) =>
  JSON.stringify({ _tag: "Request", id, tag, payload, ...more })

/**
 * The results of the query have the id of its request. They arrive only while the stream of states is open.
 */
export const toQuery = (id: number, tag: string, input: unknown = {}, more: object = {}) =>
  toRequest(id, tag, { id, input }, more)

export const statesId = "states"
export const openStates = toRequest(statesId, Rpcs.states, { after: 0 })
export const acknowledgeStates = JSON.stringify({ _tag: "Ack", requestId: statesId })

/** A message of the server, or one result of a state. Only a result has an `id`. */
interface Received {
  readonly _tag?: string
  readonly id?: number
  readonly requestId?: number | string
  readonly values?: ReadonlyArray<Rpcs.State>
}

/**
 * Opens a socket until the Scope closes, and acknowledges each state. Fails with the status of a refused
 * upgrade.
 */
export const connect = Effect.fnUntraced(function* (url: string, headers: Record<string, string>) {
  const opened = yield* Deferred.make<void, number>()
  const closed = yield* Deferred.make<number>()
  const arrived = yield* Latch.make()
  const frames: Array<string> = []
  const states: Array<Rpcs.State> = []
  const unread: Array<Received> = []
  const join = Fragments.makeJoiner()
  const socket = new WebSocket(url, { headers })
  yield* Effect.addFinalizer(() => Effect.sync(() => socket.terminate()))

  const answers = new Map<number, unknown>()
  const applyPatch = (result: Rpcs.State["results"][number]) => {
    if ("error" in result) return result
    const value = Patches.apply(answers.get(result.id), "patch" in result ? result.patch : result)
    answers.set(result.id, value)
    return { id: result.id, value }
  }

  const receive = (message: Received) => {
    if (message.values === undefined) unread.push(message)
    else {
      states.push(...message.values)
      unread.push(...message.values.flatMap(({ results }) => results.map(applyPatch)))
      socket.send(JSON.stringify({ _tag: "Ack", requestId: message.requestId }))
    }
    arrived.openUnsafe()
  }
  socket
    .on("open", () => Deferred.doneUnsafe(opened, Effect.void))
    .on("error", ({ message }) => Deferred.doneUnsafe(opened, Effect.fail(Number(message.slice(-3)))))
    .on("close", (code) => {
      Deferred.doneUnsafe(closed, Effect.succeed(code))
      arrived.openUnsafe()
    })
    .on("message", (data: Buffer) => {
      frames.push(data.toString())
      const message = join(data.toString())
      if (message !== undefined) receive(JSON.parse(message) as Received)
    })
  yield* Deferred.await(opened)

  const take = (matches: (received: Received) => boolean): Effect.Effect<Received> =>
    Effect.suspend(() => {
      const at = unread.findIndex(matches)
      if (at >= 0) return Effect.succeed(unread.splice(at, 1)[0]!)
      if (Deferred.isDoneUnsafe(closed)) return Effect.die(new Error("The server has closed the socket"))
      arrived.closeUnsafe()
      return Effect.andThen(arrived.await, take(matches))
    })

  /** The next result of a query, or the end of a request. */
  const next = (id: number | string) => take((received) => (received.id ?? received.requestId) === id)

  /** Returns the next message that is no state. */
  const send = (text: string) =>
    Effect.suspend(() => {
      socket.send(text)
      return take(({ id }) => id === undefined)
    })

  // Requests and queries are numbered together, from 0.
  let nextId = 0
  let hasStates = false
  const start = (toText: (id: number) => string) => {
    socket.send(toText(nextId))
    return nextId++
  }

  /** Sends a request without waiting, and returns its id. */
  const startRequest = (tag: string, payload: unknown, more?: object) =>
    start((id) => toRequest(id, tag, payload, more))

  /** Adds a live query without waiting, and returns its id. The first one also opens the stream of states. */
  const startQuery = (tag: string, input?: unknown, more?: object) => {
    if (!hasStates) socket.send(openStates)
    hasStates = true
    return start((id) => toQuery(id, tag, input, more))
  }

  return {
    socket,
    frames,
    states,
    closed: Deferred.await(closed),
    next,
    send,
    startRequest,
    startQuery,
    request: (...args: Parameters<typeof startRequest>) => Effect.suspend(() => next(startRequest(...args))),
    /** Returns the first result, or the refusal of the query. */
    subscribe: (...args: Parameters<typeof startQuery>) => Effect.suspend(() => next(startQuery(...args))),
    /** Waits until the server has ended the request. */
    interrupt: (requestId: number | string) =>
      Effect.suspend(() => {
        socket.send(JSON.stringify({ _tag: "Interrupt", requestId }))
        return take((received) => received.requestId === requestId)
      })
  }
})
