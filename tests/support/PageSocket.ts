/**
 * A WebSocket client that speaks the protocol of a web page (`packages/web/src/internal/Rpcs.ts`) directly.
 * Unlike the real client, it sends whatever a test tells it to, including what no page would send.
 *
 * The protocol consists of the JSON messages of Effect's RPC. A page adds each _live query_ with a request
 * that has no result of its own. The results of all its queries arrive on one stream, which the page opens
 * with another request. Each item of that stream is a _state_: the results that have changed, each with the
 * id of its query. The page acknowledges the states that it has received.
 */
import * as Fragments from "@effect-raft/web/internal/Fragments"
import * as Patches from "@effect-raft/web/internal/Patches"
import * as Rpcs from "@effect-raft/web/internal/Rpcs"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { WebSocket } from "ws"

/** The text of a request for the RPC `tag`. `extraFields`, such as `headers`, are added to the message. */
const toRequest = (id: number | string, tag: string, payload: unknown, extraFields: object = {}) =>
  JSON.stringify({ _tag: "Request", id, tag, payload, ...extraFields })

/**
 * The text of a request that adds a live query. `id` identifies both the request and the query's results.
 * They arrive only while the stream of states is open.
 */
export const toQuery = (id: number, tag: string, input: unknown = {}, extraFields: object = {}) =>
  toRequest(id, tag, { id, input }, extraFields)

/** The id of the request that opens the stream of states. */
export const statesId = "states"
/** The text of that request. */
export const openStates = toRequest(statesId, Rpcs.states, { after: 0 })
/** The text that acknowledges states, for tests that use a WebSocket without `connect`. */
export const acknowledgeStates = JSON.stringify({ _tag: "Ack", requestId: statesId })

/** A message of the server, or the result of one query, taken out of a state. */
interface Received {
  readonly _tag?: string
  /** The id of the query. Only a result has it. */
  readonly id?: number
  /** The request that a message answers. */
  readonly requestId?: number | string
  /** The states, in a message of their stream. */
  readonly values?: ReadonlyArray<Rpcs.State>
}

/**
 * Opens a socket that stays open until the Scope closes, and acknowledges each state that arrives. If the
 * server refuses the upgrade to a WebSocket, this fails with the HTTP status.
 */
export const connect = Effect.fnUntraced(function* (url: string, headers: Record<string, string>) {
  const opened = yield* Deferred.make<void, number>()
  const closed = yield* Deferred.make<number>()
  // Wakes up `take` when a message has arrived, or the socket has closed.
  const arrived = yield* Latch.make()
  const frames: Array<string> = []
  const states: Array<Rpcs.State> = []
  // The messages and results that `take` has not returned yet, oldest first.
  const unread: Array<Received> = []
  // The server splits a large message into several frames. This returns it once it is complete.
  const joinFrames = Fragments.makeJoiner()
  const socket = new WebSocket(url, { headers })
  yield* Effect.addFinalizer(() => Effect.sync(() => socket.terminate()))

  // The latest answer of each query, by its id.
  const answers = new Map<number, unknown>()
  /** A result may be a patch for the query's previous answer. This returns it with the whole answer. */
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
    .on("error", ({ message }) => {
      // `ws` reports a refused upgrade as "Unexpected server response: 403".
      const status = Number(message.slice(-3))
      Deferred.doneUnsafe(opened, Effect.fail(status))
    })
    .on("close", (code) => {
      Deferred.doneUnsafe(closed, Effect.succeed(code))
      arrived.openUnsafe()
    })
    .on("message", (data: Buffer) => {
      frames.push(data.toString())
      const message = joinFrames(data.toString())
      if (message !== undefined) receive(JSON.parse(message) as Received)
    })
  yield* Deferred.await(opened)

  /**
   * Removes and returns the oldest unread item that matches, or waits for one. Dies if the socket closes
   * first.
   */
  const take = (matches: (received: Received) => boolean): Effect.Effect<Received> =>
    Effect.suspend(() => {
      const index = unread.findIndex(matches)
      if (index >= 0) return Effect.succeed(unread.splice(index, 1)[0]!)
      if (Deferred.isDoneUnsafe(closed)) return Effect.die(new Error("The server has closed the socket"))
      arrived.closeUnsafe()
      return Effect.andThen(arrived.await, take(matches))
    })

  const next = (id: number | string) => take((received) => (received.id ?? received.requestId) === id)

  const send = (text: string) =>
    Effect.suspend(() => {
      socket.send(text)
      return take(({ id }) => id === undefined)
    })

  // Requests and queries are numbered together, from 0.
  let nextId = 0
  let hasOpenedStates = false

  const sendWithNextId = (toText: (id: number) => string) => {
    const id = nextId
    socket.send(toText(id))
    nextId += 1
    return id
  }

  const startRequest = (tag: string, payload: unknown, extraFields?: object) =>
    sendWithNextId((id) => toRequest(id, tag, payload, extraFields))

  const startQuery = (tag: string, input?: unknown, extraFields?: object) => {
    if (!hasOpenedStates) socket.send(openStates)
    hasOpenedStates = true
    return sendWithNextId((id) => toQuery(id, tag, input, extraFields))
  }

  return {
    socket,
    /** The text of each WebSocket message that has arrived so far. */
    frames,
    /** Each state that has arrived so far, as the server sent it. */
    states,
    /** Waits until the socket has closed, and returns the close code. */
    closed: Deferred.await(closed),
    /** Waits for the next result of the query with this id, or for the end of the request with this id. */
    next,
    /** Sends any text, and returns the next unread message that doesn't carry states. */
    send,
    /** Sends a request without waiting, and returns its id. */
    startRequest,
    /**
     * Adds a live query without waiting, and returns its id. The first one also opens the stream of states.
     */
    startQuery,
    /** Sends a request, and returns the message that ends it. */
    request: (...args: Parameters<typeof startRequest>) => Effect.suspend(() => next(startRequest(...args))),
    /** Adds a live query, and returns its first result, or the message that refuses it. */
    subscribe: (...args: Parameters<typeof startQuery>) => Effect.suspend(() => next(startQuery(...args))),
    /** Interrupts a request, and waits until the server has ended it. */
    interrupt: (requestId: number | string) =>
      Effect.suspend(() => {
        socket.send(JSON.stringify({ _tag: "Interrupt", requestId }))
        return take((received) => received.requestId === requestId)
      })
  }
})
