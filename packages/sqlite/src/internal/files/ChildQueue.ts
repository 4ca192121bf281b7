/**
 * The queue in which slow queries wait for the one child process. It follows the rule of `AdmissionQueue`:
 * first come, first served while callers wait, and newer queries go first when callers give up.
 */
import { Overloaded } from "@effect-raft/core/RaftError"
import { AdmissionQueue, Monotonic } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"

/** Bounds the memory of the waiting queries. */
const maxSlowQueries = 1024

/**
 * To interrupt a query kills the child, and the next query must wait for a new one. Under overload, callers
 * leave just after their queries have begun. So a query that has mostly waited gets up to this long to finish
 * without its caller.
 */
const maxGraceMillis = 500

/** A query that is in the queue. */
export interface Waiter {
  readonly hasChild: () => boolean
  /** Completes when the query gets the child, and fails when the query is refused. */
  readonly awaitChild: Effect.Effect<void, Overloaded>
  /** Waits for the child, runs `work`, and passes the child on to the next query. Call it at most once. */
  readonly run: <A, E>(work: Effect.Effect<A, E>) => Effect.Effect<A, E | Overloaded>
}

interface QueuedQuery {
  readonly begins: Deferred.Deferred<void, Overloaded>
  readonly onDropped: ((waitedMillis: number) => void) | undefined
}

export const make = Effect.gen(function* () {
  const scope = yield* Effect.scope
  const clock = yield* Clock.Clock
  const nowMillis = () => Monotonic.millisOf(clock)
  const queue = new AdmissionQueue<QueuedQuery>((waitedMillis, query) => query.onDropped?.(waitedMillis))
  let current: QueuedQuery | undefined

  /** Gives a free child to the next query. */
  const advance = (): void => {
    if (current !== undefined) return
    current = queue.take()?.call
    if (current !== undefined) Deferred.doneUnsafe(current.begins, Effect.void)
  }

  const passOn = (query: QueuedQuery): void => {
    if (current === query) current = undefined
    advance()
  }

  /** The query has its place until the scope closes, but waits for at most `maxWaitMillis`. */
  const enter = Effect.fnUntraced(function* (maxWaitMillis: number, onDropped?: QueuedQuery["onDropped"]) {
    if (queue.size >= maxSlowQueries)
      return yield* new Overloaded({ bound: "maxSlowQueries", limit: maxSlowQueries })
    const query: QueuedQuery = { begins: Deferred.makeUnsafe(), onDropped }
    const place = queue.add(query, nowMillis())
    let hasBegun = false
    yield* Effect.addFinalizer((exit) =>
      Effect.sync(() => {
        if (hasBegun) return
        // Otherwise the query was refused, or answered without the child.
        if (Exit.hasInterrupts(exit)) queue.abandon(place, nowMillis())
        else queue.remove(place)
        passOn(query)
      })
    )
    advance()
    const expire = Effect.sync(() => {
      if (!queue.remove(place)) return
      const refusal = new Overloaded({
        kind: "QueueTimeout",
        bound: "slowQueryWaitMillis",
        limit: Math.round(maxWaitMillis)
      })
      Deferred.doneUnsafe(query.begins, Effect.fail(refusal))
    })
    yield* Effect.forkScoped(Effect.delay(expire, maxWaitMillis), { startImmediately: true })

    const abandon = (running: Fiber.Fiber<unknown, unknown>, beganMillis: number) => {
      const [waitedMillis, ranMillis] = [beganMillis - place.arrivedMillis, nowMillis() - beganMillis]
      // A caller that gives up on a long query says nothing about the queue.
      if (ranMillis >= waitedMillis) return Fiber.interrupt(running)
      queue.abandon(place, nowMillis())
      const graceMillis = Math.min(maxGraceMillis, waitedMillis - ranMillis)
      return Effect.forkIn(Effect.delay(Fiber.interrupt(Fiber.runIn(running, scope)), graceMillis), scope)
    }

    const run: Waiter["run"] = (work) =>
      Effect.uninterruptibleMask((restore) =>
        Effect.gen(function* () {
          yield* restore(Deferred.await(query.begins))
          const beganMillis = nowMillis()
          const running = yield* Effect.forkDetach(work, { startImmediately: true })
          hasBegun = true
          running.addObserver(() => passOn(query))
          const exit = yield* Effect.onInterrupt(restore(Fiber.await(running)), () =>
            abandon(running, beganMillis)
          )
          return yield* exit
        })
      )

    const waiter: Waiter = {
      hasChild: () => current === query,
      awaitChild: Deferred.await(query.begins),
      run
    }
    return waiter
  }, Effect.uninterruptible)

  return { enter }
})
