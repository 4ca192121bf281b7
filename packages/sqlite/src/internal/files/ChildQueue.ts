/**
 * The queue in which slow queries wait for the one child process. It follows the rule of `AdmissionQueue`: first come, first
 * served while callers wait, and old queries are refused when callers give up.
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import { Overloaded, type RaftErrorReason } from "@effect-raft/core/RaftError"
import { AdmissionQueue } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"

/** Bounds the memory of the waiting queries. */
const maxSlowQueries = 1024

/**
 * To interrupt a query kills the child, and the next query must wait for a new one. Under overload, callers leave just after
 * their queries have begun. So a query that has mostly waited gets up to this long to finish without its caller.
 */
const maxGraceMillis = 500

/** A query's place in the queue. */
export interface Ticket {
  readonly hasTurn: () => boolean
  /** Completes when it is the query's turn, and fails when the query is refused. */
  readonly awaitTurn: Effect.Effect<void, Overloaded>
  /** Waits for the turn, runs `work`, and passes the turn on. Call it at most once. */
  readonly run: <A, E>(work: Effect.Effect<A, E>) => Effect.Effect<A, E | Overloaded>
}

/** Whether this queue has refused the query. */
export const isRefusal = (reason: RaftErrorReason): reason is Overloaded =>
  reason._tag === "Overloaded" &&
  (reason.bound === "slowQueryWaitMillis" || reason.bound === "maxSlowQueries")

type Turn = Deferred.Deferred<void, Overloaded>

const refuse = (turn: Turn, limitMillis: number) =>
  Deferred.doneUnsafe(
    turn,
    Effect.fail(new Overloaded({ bound: "slowQueryWaitMillis", limit: Math.round(limitMillis) }))
  )

export const make = Effect.gen(function* () {
  const scope = yield* Effect.scope
  const clock = yield* Clock.Clock
  const nowMillis = () => Monotonic.millisOf(clock)
  // Each query brings its own limit on the wait.
  const queue = new AdmissionQueue<Turn>(Infinity)
  // Otherwise the first caller that leaves would begin the shedding, if no query has been answered yet.
  queue.onAnswered(Infinity)
  let current: Turn | undefined

  /** Refuses the queries that are overdue, and gives a free child to the next one. */
  const advance = (): void => {
    const now = nowMillis()
    const limitMillis = queue.waitLimitMillis(now)
    for (const turn of queue.takeOverdue(now)) refuse(turn, limitMillis)
    if (current !== undefined) return
    current = queue.take()?.call
    if (current !== undefined) Deferred.doneUnsafe(current, Effect.void)
  }

  const passOn = (turn: Turn): void => {
    if (current === turn) current = undefined
    advance()
  }

  /** The query has its place until the scope closes, but waits for at most `maxWaitMillis`. */
  const enter = Effect.fnUntraced(function* (maxWaitMillis: number) {
    if (queue.size >= maxSlowQueries)
      return yield* new Overloaded({ bound: "maxSlowQueries", limit: maxSlowQueries })
    const turn: Turn = Deferred.makeUnsafe()
    const place = queue.add(turn, nowMillis())
    let hasBegun = false
    yield* Effect.addFinalizer((exit) =>
      Effect.sync(() => {
        if (hasBegun) return
        // Otherwise the query was refused, or answered without the child.
        if (Exit.hasInterrupts(exit)) queue.onAbandoned(place, nowMillis())
        else queue.remove(place)
        passOn(turn)
      })
    )
    advance()
    const expire = Effect.sync(() => {
      if (Deferred.isDoneUnsafe(turn)) return
      queue.onAbandoned(place, nowMillis())
      refuse(turn, maxWaitMillis)
      advance()
    })
    yield* Effect.forkScoped(Effect.delay(expire, maxWaitMillis), { startImmediately: true })

    const abandon = (running: Fiber.Fiber<unknown, unknown>, beganMillis: number) => {
      const [waitedMillis, ranMillis] = [beganMillis - place.arrivedMillis, nowMillis() - beganMillis]
      // A caller that gives up on a long query says nothing about the queue.
      if (ranMillis >= waitedMillis) return Fiber.interrupt(running)
      queue.onAbandoned(place, nowMillis())
      advance()
      const graceMillis = Math.min(maxGraceMillis, waitedMillis - ranMillis)
      return Effect.forkIn(Effect.delay(Fiber.interrupt(Fiber.runIn(running, scope)), graceMillis), scope)
    }

    const run: Ticket["run"] = (work) =>
      Effect.uninterruptibleMask((restore) =>
        Effect.gen(function* () {
          yield* restore(Deferred.await(turn))
          const beganMillis = nowMillis()
          const running = yield* Effect.forkDetach(work, { startImmediately: true })
          hasBegun = true
          running.addObserver(() => passOn(turn))
          const exit = yield* Effect.onInterrupt(restore(Fiber.await(running)), () =>
            abandon(running, beganMillis)
          )
          queue.onAnswered()
          return yield* exit
        })
      )

    const ticket: Ticket = { hasTurn: () => current === turn, awaitTurn: Deferred.await(turn), run }
    return ticket
  }, Effect.uninterruptible)

  return { enter }
})
