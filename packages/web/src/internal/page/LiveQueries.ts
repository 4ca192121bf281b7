/**
 * Keeps the live queries of a page subscribed, across sockets and failures, and passes their states to its
 * `View`.
 */
import type { Contract } from "@effect-raft/core/Contract"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import * as Patches from "../Patches.ts"
import * as Rpcs from "../Rpcs.ts"
import * as Connection from "./Connection.ts"
import type { OpenSocket } from "./OpenSocket.ts"
import type * as View from "./View.ts"

/**
 * How soon a query is asked again after a limit or an exception. Nearly every such failure can pass, for
 * example when an answer shrinks, but each attempt can cost the server much.
 */
const failureBackoff = { baseMillis: 1_000, maxMillis: 60_000 }

export const makeDecoders = ({ queries = {} }: Contract) =>
  Record.map(queries, (method) =>
    Record.map(Rpcs.toResults(method), (schema) => Schema.decodeUnknownExit(Schema.toCodecJson(schema)))
  )

export type Decoders = ReturnType<typeof makeDecoders>

/** The call of a query on the current socket. */
interface Call {
  readonly query: View.Query
  readonly name: string
  /** Completes with the error after which the server has ended the query. */
  readonly ended: Deferred.Deferred<unknown>
  /** The JSON of its latest answer, to which a patch applies. */
  json?: unknown
}

/**
 * A call that has lasted so long resets its backoff. An answer does not, because a query can be answered and
 * then hit a limit again.
 */
const stableMillis = 30_000

/**
 * Repeats a call, which returns the error that has ended it. It waits longer each time, and leaves a server
 * that keeps failing.
 */
const keepCalling = Effect.fnUntraced(function* (
  awaitSocket: Effect.Effect<OpenSocket>,
  call: (socket: OpenSocket) => Effect.Effect<unknown>
) {
  let [failures, refusals] = [0, 0]
  while (true) {
    const socket = yield* awaitSocket
    const beganMillis = yield* Clock.currentTimeMillis
    const error = yield* call(socket)
    if ((yield* Clock.currentTimeMillis) - beganMillis >= stableMillis) failures = refusals = 0
    const isRetryable = Connection.isRetryable(error)
    // A server that ends one call without a reason may have dropped it from the state, so nothing else of it
    // is believed.
    if (error === Connection.noReply || (isRetryable && Connection.shouldMove(++failures, error)))
      yield* socket.ended.open
    const pause = isRetryable
      ? Connection.backOffAfter(failures, error)
      : Connection.backOff(refusals++, failureBackoff)
    // The next socket may have another login, and its server another release or spare capacity.
    yield* Effect.raceFirst(pause, socket.ended.await)
  }
})

const toError = (exit: Exit.Exit<unknown, unknown>) =>
  Exit.isSuccess(exit) ? Connection.noReply : Connection.toError(exit.cause)

export type LiveQueries = ReturnType<typeof make>

export const make = (connection: Connection.Connection, view: View.View, decoders: Decoders) => {
  const calls = new Map<number, Call>()
  const hasQueries = Latch.makeUnsafe()
  let lastId = 0

  const decode = (call: Call, result: Rpcs.State["results"][number]): View.Query["next"] => {
    const { error: decodeError, success: decodeValue } = decoders[call.name]!
    if (!("error" in result)) call.json = Patches.apply(call.json, "patch" in result ? result.patch : result)
    const decoded = "error" in result ? decodeError(result.error) : decodeValue(call.json)
    if (Exit.isSuccess(decoded) && !("error" in result && result.hasEnded)) {
      const toResult = "error" in result ? AsyncResult.fail : AsyncResult.success
      return { result: toResult(decoded.value), isOfState: true }
    }
    const error = Exit.isSuccess(decoded) ? decoded.value : Connection.toDecodeError(decoded.cause)
    Deferred.doneUnsafe(call.ended, Effect.succeed(error))
    return { result: AsyncResult.fail(error), isOfState: false }
  }

  /** A result is ignored if its query was removed, or has failed, while it was on its way. */
  const decodeResults = ({ results }: Rpcs.State) => {
    const decoded = new Map<View.Query, View.Query["next"]>()
    for (const result of results) {
      const call = calls.get(result.id)
      if (call !== undefined) decoded.set(call.query, decode(call, result))
    }
    return decoded
  }

  const receiveStates = Effect.fnUntraced(function* (socket: OpenSocket) {
    const { receive, request } = view.beginStream()
    const exit = yield* (socket.call(Rpcs.states, request) as Stream.Stream<Rpcs.State, unknown>).pipe(
      Stream.runForEach((state) =>
        Effect.sync(() => {
          // The stream can still have states when the calls have ended. Their results would be missing, but
          // not their keys.
          if (!Latch.isOpen(socket.ended)) receive(state, decodeResults(state))
        })
      ),
      Effect.raceFirst(socket.ended.await),
      Effect.exit
    )
    const error = toError(exit)
    view.endStream(Connection.isRetryable(error) ? undefined : AsyncResult.fail(error))
    return error
  })

  const subscribe = (socket: OpenSocket, query: View.Query, name: string, input: unknown) => {
    const [id, ended] = [++lastId, Deferred.makeUnsafe<unknown>()]
    view.askAgain(query)
    calls.set(id, { query, name, ended })
    const refused = Effect.map(Effect.exit(socket.call(name as "query", { id, input })), (exit) => {
      const error = toError(exit)
      if (error === Connection.noReply) socket.ended.openUnsafe()
      else view.refuse(query, AsyncResult.fail(error), Connection.isRetryable(error))
      return error
    })
    return Effect.ensuring(
      Effect.raceFirst(refused, Deferred.await(ended)),
      Effect.sync(() => calls.delete(id))
    )
  }

  const fibers = new Set([
    Effect.runFork(keepCalling(hasQueries.whenOpen(connection.awaitSocket), receiveStates))
  ])

  return {
    /** Follows a query until `remove` is called. `shown` is as in `View.add`. */
    add: (answer: View.Answer, name: string, input: unknown, shown?: View.Result) => {
      const query = view.add(answer, shown)
      hasQueries.openUnsafe()
      const fiber = Effect.runFork(
        keepCalling(connection.awaitSocket, (socket) => subscribe(socket, query, name, input))
      )
      fibers.add(fiber)
      const remove = () => {
        fiber.interruptUnsafe()
        fibers.delete(fiber)
        view.remove(query)
        if (view.queries.size === 0) hasQueries.closeUnsafe()
      }
      return { query, remove }
    },
    close: () => fibers.forEach((fiber) => fiber.interruptUnsafe())
  }
}
