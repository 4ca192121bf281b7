/**
 * A subscription to a query, with its optimistic updates.
 *
 * An answer that arrives while a command is pending may or may not include it, so it is ignored. When the last command has
 * ended, the query is subscribed to again. That first answer is linearizable, so it replaces all updates in one step.
 * `Atom.optimistic` does not fit: it compares wall clocks, and hides a denial while a command is pending.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as AsyncResult from "effect/reactivity/AsyncResult"
import * as Connection from "./Connection.ts"

type Result = AsyncResult.AsyncResult<unknown, unknown>

interface Update {
  readonly apply: (answer: unknown) => unknown
  state: "Pending" | "Succeeded" | "Failed"
}

/**
 * How soon a query that has failed is asked again. The server ends a subscription at its first failure, but nearly every failure can
 * pass: a row returns, a right is granted, an answer shrinks. A denial or a declared error is an ordinary result, and as cheap as an
 * answer. The other failures are limits and exceptions, which can cost the server much more.
 */
const chooseBackoff = (error: unknown) => ({
  baseMillis: 1_000,
  maxMillis: Connection.isApiError(error) && !Connection.isDenial(error) ? 60_000 : 5_000
})

export const make = (
  connection: Connection.Connection,
  name: string,
  input: unknown,
  onChange: (result: Result) => void
) => {
  let confirmed: Result = AsyncResult.initial(true)
  let updates: Array<Update> = []
  let isStale = false
  let fiber: Fiber.Fiber<unknown> | undefined
  const hasPending = () => updates.some(({ state }) => state === "Pending")

  const applyUpdates = (answer: unknown): Result => {
    // A failed update stays if a new answer is near. Otherwise a seat that another user has won would look free in between.
    if (isStale) updates = updates.filter(({ state }) => state !== "Failed")
    try {
      const value = updates.reduce((updated, { apply }) => apply(updated), answer)
      return AsyncResult.success(value, { waiting: isStale || updates.length > 0 })
    } catch (defect) {
      return AsyncResult.failure(Cause.die(defect))
    }
  }
  const publish = () => onChange(AsyncResult.isSuccess(confirmed) ? applyUpdates(confirmed.value) : confirmed)

  const receive = (result: Result) => {
    isStale = false
    if (AsyncResult.isFailure(result) || !hasPending()) {
      confirmed = result
      updates = []
    }
    publish()
  }

  const follow = Effect.gen(function* () {
    let [failures, refusals] = [0, 0]
    while (true) {
      const socket = yield* connection.awaitSocket
      const exit = yield* socket.call(name as "query", input).pipe(
        Stream.runForEach((answer) =>
          Effect.sync(() => {
            failures = refusals = 0
            receive(AsyncResult.success(answer))
          })
        ),
        Effect.exit
      )
      const error = Exit.isSuccess(exit) ? Connection.noReply : Connection.toError(exit.cause)
      if (Connection.isRetryable(error)) {
        isStale = true
        publish()
        if (Connection.shouldMove(++failures, error)) yield* socket.ended.open
        yield* Effect.raceFirst(Connection.backOffAfter(failures, error), socket.ended.await)
      } else {
        receive(AsyncResult.fail(error))
        if (Connection.isDenial(error)) yield* connection.checkLogin
        // The next socket may have another login, and its server another release, or room.
        yield* Effect.raceFirst(Connection.backOff(refusals++, chooseBackoff(error)), socket.ended.await)
      }
    }
  })

  const subscribe = () => {
    fiber?.interruptUnsafe()
    if (!connection.isOpen() && AsyncResult.isSuccess(confirmed)) isStale = true
    fiber = Effect.runFork(follow)
  }
  subscribe()

  return {
    isStale: () => isStale,
    /** Returns the function to call when the command has ended. A query without an answer has nothing to update. */
    update: (apply: Update["apply"]) => {
      const update: Update = { apply, state: "Pending" }
      if (AsyncResult.isSuccess(confirmed)) updates.push(update)
      publish()
      return (isSuccess: boolean) => {
        if (fiber === undefined) return
        update.state = isSuccess ? "Succeeded" : "Failed"
        if (!hasPending()) subscribe()
        publish()
      }
    },
    /** Forgets the answer and its updates, which were those of another caller. */
    reset: () => {
      updates = []
      receive(AsyncResult.initial(true))
    },
    close: () => {
      fiber?.interruptUnsafe()
      fiber = undefined
    }
  }
}

export type LiveQuery = ReturnType<typeof make>
