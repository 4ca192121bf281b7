/**
 * Keeps the live queries of a browser page subscribed, across sockets and failures, and passes their results
 * to the page's `View`. It makes two kinds of calls on the socket:
 *
 * - Each query has a call of its own, which stays open for as long as the query is used, and has no result.
 * - One stream, `Rpcs.states`, carries the results of all queries. Each of its messages is a _state_: the
 *   results that have changed, and the keys of the page's commands that have taken effect.
 *
 * Each of these calls is repeated whenever it ends, independently of the others (see `keepCalling`).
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
import * as CallErrors from "./CallErrors.ts"
import type * as Connection from "./Connection.ts"
import type { OpenSocket } from "./OpenSocket.ts"
import type * as View from "./View.ts"

/**
 * The pauses before a call is repeated after an error that is not retryable, such as a limit or an exception.
 * We repeat it anyway, because nearly every such failure can pass, for example when an answer shrinks. But
 * the pauses are long, because each attempt can be expensive for the server.
 */
const failureBackoff = { baseMillis: 1_000, maxMillis: 60_000 }

/** For each query, the decoders of its `success` and its `error`. */
export const makeDecoders = ({ queries = {} }: Contract) =>
  Record.map(queries, (method) =>
    Record.map(Rpcs.toResults(method), (schema) => Schema.decodeUnknownExit(Schema.toCodecJson(schema)))
  )

export type Decoders = ReturnType<typeof makeDecoders>

/** The call of a query on the current socket. */
interface Call {
  readonly query: View.Query
  readonly name: string
  /** Completes with an error if a state ends the query, or has a result that the page cannot decode. */
  readonly ended: Deferred.Deferred<unknown>
  /** The JSON of its latest answer, to which the next patch applies. */
  json?: unknown
}

/**
 * If a call has lasted this long, its backoff starts over. Getting an answer is not enough for that, because
 * a query can be answered and then hit a limit again.
 */
const stableMillis = 30_000

/**
 * Repeats `call` until it is interrupted. `call` succeeds with the error that has ended it. The pauses grow
 * with each failure, and if a server keeps failing with retryable errors, the page moves to the next one.
 */
const keepCalling = Effect.fnUntraced(function* (
  awaitSocket: Effect.Effect<OpenSocket>,
  call: (socket: OpenSocket) => Effect.Effect<unknown>
) {
  // The failures since the call last lasted for `stableMillis`. Each kind has its own backoff.
  let retryableFailures = 0
  let otherFailures = 0
  while (true) {
    const socket = yield* awaitSocket
    const beganMillis = yield* Clock.currentTimeMillis
    const error = yield* call(socket)
    const lastedMillis = (yield* Clock.currentTimeMillis) - beganMillis
    if (lastedMillis >= stableMillis) {
      retryableFailures = 0
      otherFailures = 0
    }

    let pause: Effect.Effect<void>
    if (error === CallErrors.noReply) {
      // The call has ended without a reason. If the socket is still open, the server may have dropped this
      // query, and its states would then update only the others. So give the socket up.
      yield* socket.ended.open
      pause = CallErrors.backOffAfter(retryableFailures, error)
    } else if (CallErrors.isRetryable(error)) {
      retryableFailures++
      if (CallErrors.shouldMove(retryableFailures, error)) yield* socket.ended.open
      pause = CallErrors.backOffAfter(retryableFailures, error)
    } else {
      pause = CallErrors.backOff(otherFailures, failureBackoff)
      otherFailures++
    }
    // The end of the socket cuts the pause short. The next one may have another login, and its server another
    // release or spare capacity.
    yield* Effect.raceFirst(pause, socket.ended.await)
  }
})

/** Why a call has ended. These calls should go on forever, so even a success counts as `noReply`. */
const toError = (exit: Exit.Exit<unknown, unknown>) =>
  Exit.isSuccess(exit) ? CallErrors.noReply : CallErrors.toError(exit.cause)

/**
 * Ends the call of a query, so that it is repeated, and returns the result that the query shows meanwhile.
 */
const endCall = (call: Call, error: unknown): View.NextResult => {
  Deferred.doneUnsafe(call.ended, Effect.succeed(error))
  return { result: AsyncResult.fail(error), isOfState: false }
}

export type LiveQueries = ReturnType<typeof make>

export const make = (connection: Connection.Connection, view: View.View, decoders: Decoders) => {
  /** The open calls, by the id under which their results arrive. Each attempt of a query gets a new id. */
  const calls = new Map<number, Call>()
  let lastId = 0
  /** Open while the page has a live query. Without one, it does not begin a stream of states. */
  const hasQueries = Latch.makeUnsafe()

  /** Decodes a result. It also updates the call's `json`, or ends the call if the query cannot go on. */
  const applyResult = (call: Call, result: Rpcs.State["results"][number]): View.NextResult => {
    // A page can follow only the queries of its contract, and each of those has decoders.
    const { error: decodeError, success: decodeValue } = decoders[call.name]!
    if ("error" in result) {
      const error = decodeError(result.error)
      if (Exit.isFailure(error)) return endCall(call, CallErrors.toDecodeError(error.cause))
      if (result.hasEnded) return endCall(call, error.value)
      // A declared error or a denial is a part of the state, and the query stays live.
      return { result: AsyncResult.fail(error.value), isOfState: true }
    }
    // A result with a whole `value` is itself a valid patch.
    call.json = Patches.apply(call.json, "patch" in result ? result.patch : result)
    const answer = decodeValue(call.json)
    if (Exit.isFailure(answer)) return endCall(call, CallErrors.toDecodeError(answer.cause))
    return { result: AsyncResult.success(answer.value), isOfState: true }
  }

  /** Ignores the results of calls that have ended while the state was on its way. */
  const applyResults = ({ results }: Rpcs.State) => {
    const decoded = new Map<View.Query, View.NextResult>()
    for (const result of results) {
      const call = calls.get(result.id)
      if (call !== undefined) decoded.set(call.query, applyResult(call, result))
    }
    return decoded
  }

  /** Runs one stream of states, and returns the error that has ended it. */
  const receiveStates = Effect.fnUntraced(function* (socket: OpenSocket) {
    const { receive, request } = view.beginStream()
    const exit = yield* (socket.call(Rpcs.states, request) as Stream.Stream<Rpcs.State, unknown>).pipe(
      Stream.runForEach((state) =>
        Effect.sync(() => {
          // States may still be buffered when the socket has ended, and the calls of the queries with it.
          // Their results would be ignored, but their keys would still end optimistic updates, and the page
          // would briefly show its old answers.
          if (!Latch.isOpen(socket.ended)) receive(state, applyResults(state))
        })
      ),
      Effect.raceFirst(socket.ended.await),
      Effect.exit
    )
    const error = toError(exit)
    // After a retryable error, the page keeps its answers. Any other error replaces them all.
    view.endStream(CallErrors.isRetryable(error) ? undefined : AsyncResult.fail(error))
    return error
  })

  /**
   * Makes one call of a query, and returns the error with which the call has failed or a state has ended it.
   */
  const subscribe = (socket: OpenSocket, query: View.Query, name: string, input: unknown) => {
    lastId++
    const id = lastId
    const ended = Deferred.makeUnsafe<unknown>()
    view.askAgain(query)
    calls.set(id, { query, name, ended })
    const callUntilFailure = Effect.map(Effect.exit(socket.call(name as "query", { id, input })), (exit) => {
      const error = toError(exit)
      // End the socket at once, so that no further state is shown without this query's results.
      if (error === CallErrors.noReply) socket.ended.openUnsafe()
      else view.refuse(query, AsyncResult.fail(error), CallErrors.isRetryable(error))
      return error
    })
    return Effect.ensuring(
      Effect.raceFirst(callUntilFailure, Deferred.await(ended)),
      Effect.sync(() => calls.delete(id))
    )
  }

  /** The fiber that receives the states, and one for each query. */
  const fibers = new Set([
    Effect.runFork(keepCalling(hasQueries.whenOpen(connection.awaitSocket), receiveStates))
  ])

  return {
    /**
     * Follows a query until `remove` is called. `shown` is its result in the state that the page shows, if
     * that is known already.
     */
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
