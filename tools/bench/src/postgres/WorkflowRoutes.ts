/**
 * The workflows of the comparison with DBOS (`Workflows.ts`), and the HTTP routes that run them.
 * `WorkflowsProcess.ts` and `DbosProcess.ts` each implement these workflows, whose steps do no work:
 *
 * - A _sequence_ takes `count` steps, one after the other. The steps return the numbers from 1 to `count`,
 *   and the workflow returns their sum.
 * - A _waiter_ takes the same steps, and waits for a signal, whose value is the time at which it was sent.
 *   Its next step computes how many milliseconds have passed since then, which is the workflow's result.
 * - A _sleeper_ takes the same steps, and then sleeps for a day.
 * - A _parent_ starts `count` children, numbered from 1. Each sleeps and then returns its number, and the
 *   parent returns their sum.
 *
 * Each of the `Operations` is served as `POST /bench/<name>`. `GET /probe/paused` counts the waiters and
 * sleepers that have finished their first steps in this process.
 */
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"

/** The input of each workflow. A call with an `id` that already exists starts no second workflow. */
export const Payload = Schema.Struct({ id: Schema.String, count: Schema.Int })
export type Payload = typeof Payload.Type

/** What each side implements. An operation named `run…` returns the result of its workflow. */
export interface Operations<R> {
  readonly runSequence: (payload: Payload) => Effect.Effect<number, never, R>
  readonly runParent: (payload: Payload) => Effect.Effect<number, never, R>
  readonly runWaiter: (payload: Payload) => Effect.Effect<number, never, R>
  readonly startWaiter: (payload: Payload) => Effect.Effect<void, never, R>
  readonly signalWaiter: (payload: Payload) => Effect.Effect<void, never, R>
  readonly startSleeper: (payload: Payload) => Effect.Effect<void, never, R>
}

export type OperationName = keyof Operations<never>

/** How long a sleeper sleeps, and a waiter waits at most. No benchmark lasts that long. */
export const dayMillis = 24 * 60 * 60 * 1000

/** How long a child sleeps. The children end one after the other, as if each had waited for an approval. */
export const childSleepMillis = (number: number): number => 1000 + 50 * number

/** The ids of the workflows that have called `recordPause`. It is a set, because a replay calls it again. */
const pausedIds = new Set<string>()

/** A waiter or a sleeper calls this just before it waits or sleeps. */
export const recordPause = (id: string): void => {
  pausedIds.add(id)
}

/** The routes of one side. An operation that fails is logged, and answered with status 500. */
export const layer = <R>(operations: Operations<R>) => {
  const addOperation = (name: OperationName) => {
    const respond = Effect.gen(function* () {
      const payload = yield* HttpServerRequest.schemaBodyJson(Payload)
      const result = yield* operations[name](payload)
      return HttpServerResponse.jsonUnsafe(result ?? null)
    })
    return HttpRouter.add("POST", `/bench/${name}`, Effect.tapCause(respond, Effect.logError))
  }
  const countPaused = Effect.sync(() => HttpServerResponse.jsonUnsafe(pausedIds.size))
  return Layer.mergeAll(
    addOperation("runSequence"),
    addOperation("runParent"),
    addOperation("runWaiter"),
    addOperation("startWaiter"),
    addOperation("signalWaiter"),
    addOperation("startSleeper"),
    HttpRouter.add("GET", "/probe/paused", countPaused)
  )
}
