/**
 * Finishes the _slow queries_ of a database with files: those whose first run was abandoned at a statement
 * that would block the event loop (see `sql/QueryRuns` and docs/decisions/slow-sql.md). Such a query takes
 * these steps:
 *
 * 1. It joins the queue for the one child process that all slow queries share (`ChildQueue`).
 * 2. While it waits, it may get a _trial_: a run on the event loop with a short time limit (`Trials`). If
 *    that answers it, it leaves the queue.
 * 3. When its turn comes, it runs on a snapshot, and the child process computes its slow statements
 *    (`ChildRuns`).
 * 4. If the child process cannot be used, the query runs on the event loop after all, under `maxQueryRows`.
 *
 * A query that exceeds `queryTimeout` fails with `QueryTooExpensive`, unless it is _starved_: it has had so
 * little CPU time that it is not to blame. It then fails with `Overloaded`, which its caller may retry.
 */
import { Monotonic, type QueryHost, SlowQuery, Starvation } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as RcRef from "effect/RcRef"
import * as Semaphore from "effect/Semaphore"
import * as Child from "../child/Child.ts"
import type { Database } from "../sql/Database.ts"
import { methodOf, QueryRuns, type SlowStatement, timedOut } from "../sql/QueryRuns.ts"
import * as QuerySpace from "../sql/QuerySpace.ts"
import type { Handler } from "../sql/Statements.ts"
import * as ChildQueue from "./ChildQueue.ts"
import * as ChildRuns from "./ChildRuns.ts"
import { type Context, runOn } from "./Reruns.ts"
import * as Trials from "./Trials.ts"

/** The child process ends after this time without a query. */
const childIdleMillis = 30_000

/** How many child processes a query may lose before it runs on the event loop. */
const maxLostChildren = 2

/**
 * Returns the `onSlowQuery` of the main connection. `currentFile` returns the file that this connection uses.
 */
export const make = Effect.fnUntraced(function* (main: Database, currentFile: Context["currentFile"]) {
  const clock = yield* Clock.Clock
  const nowMillis = () => Monotonic.millisOf(clock)
  const context: Context = { main, currentFile, nowMillis }
  const sharedChild = yield* RcRef.make({ acquire: Child.start, idleTimeToLive: childIdleMillis })
  const childRuns = ChildRuns.make(context, sharedChild)
  const queue = yield* ChildQueue.make
  const trials = Trials.make(context, yield* Semaphore.make(1))

  /** `slow` is the statement at which the query's first run was abandoned. */
  const finish = Effect.fnUntraced(function* <A>(host: QueryHost<A>, handler: Handler, slow: SlowStatement) {
    // The query joins the queue before its trial. The wait for a trial would otherwise be a second queue,
    // with no limit and no load shedding.
    const onCallerGaveUp = (waitedMillis: number) =>
      host.countRefusals(
        { kind: "QueueTimeout", bound: "slowQueryWaitMillis", limit: waitedMillis },
        1,
        describeBusyChild
      )
    const waiter = yield* queue.enter(handler.timeoutMillis!, onCallerGaveUp)

    const candidate = Trials.toCandidate(waiter, slow)
    if (trials.isWorthTrying(candidate)) {
      const outcome = yield* trials.attempt(host, candidate)
      if (outcome !== "NeedsChild") return yield* outcome
    }

    const query = { method: handler.name!, prepared: slow.prepared, ownCpuMillis: 0, freeBytes: Infinity }
    return yield* waiter.run(askWithTimeout(host, handler, query))
  }, Effect.scoped)

  /**
   * Runs when the query gets the child process, and `queryTimeout` counts from then. If it included the wait
   * in the queue, each query on an overloaded node would begin just before its deadline, and none would
   * finish.
   */
  const askWithTimeout = <A>(host: QueryHost<A>, handler: Handler, query: ChildRuns.Query) => {
    const timeoutMillis = handler.timeoutMillis!
    /**
     * Warns the operator if the query has used a large share of its time. `Infinity` says that it has failed.
     */
    const reportShare = (share: number) =>
      Effect.sync(() => main.stats.checkLimit(query.method, query.prepared, "queryTimeout", share))

    const failAtDeadline = Effect.gen(function* () {
      yield* Effect.sleep(timeoutMillis)
      const cpuMillis = yield* ChildRuns.measureCpuMillis(query)
      if (Starvation.isStarved(cpuMillis, timeoutMillis)) return yield* failAsStarved(handler)
      yield* reportShare(Infinity)
      return yield* timedOut(handler)
    })

    return Effect.flatMap(Effect.sync(nowMillis), (beganMillis) =>
      askWithFallback(host, handler, query).pipe(
        Effect.tap(() => reportShare(Math.min(1, (nowMillis() - beganMillis) / timeoutMillis))),
        // `Effect.timeout` would first interrupt the query, which kills the child process. In a race, that
        // process is still alive when it is asked for its CPU time.
        Effect.raceFirst(failAtDeadline)
      )
    )
  }

  /** Runs the query with the child process, and decides what happens if that does not work. */
  const askWithFallback = <A>(host: QueryHost<A>, handler: Handler, query: ChildRuns.Query) =>
    childRuns.ask(host, query).pipe(
      // A child process that has ended itself to protect the disk reserve does not count as lost.
      Effect.mapError((error) =>
        error instanceof Child.ChildEnded && error.isOutOfSpace === true ? new ChildRuns.NoSpace() : error
      ),
      Effect.tapErrorTag("ChildEnded", ({ message }) =>
        Effect.logWarning(`The child process for slow queries was lost: ${message}`)
      ),
      Effect.retry({ times: maxLostChildren - 1, while: ({ _tag }) => _tag === "ChildEnded" }),
      Effect.catchTags({
        NoSpace: () => Effect.fail(QuerySpace.outOfSpace(query.freeBytes, methodOf(handler))),
        NoChild: ({ because }) => askOnEventLoop(host, because),
        ChildEnded: ({ message }) => askOnEventLoop(host, `the child process was lost twice (${message})`),
        ChildBehind: () => askWithoutBlame(host, handler)
      })
    )

  /**
   * Runs the whole query on the main connection. If it exceeds `maxQueryRows`, its error message gives
   * `because` as the reason why that limit applies.
   */
  const askOnEventLoop = <A>(host: QueryHost<A>, because: string) =>
    Effect.flatten(host.inTimeSlice(() => runOn(host, main, new QueryRuns(false, because))))

  /**
   * Runs a query on the event loop because the child process gets too little CPU time. If it exceeds
   * `maxQueryRows` there, it counts as starved, because the child process might have answered it on a less
   * busy host.
   */
  const askWithoutBlame = <A>(host: QueryHost<A>, handler: Handler) =>
    Effect.catchTag(
      askOnEventLoop(host, "the child process for slow queries is behind"),
      "QueryTooExpensive",
      () => failAsStarved(handler)
    )

  const describeBusyChild = () =>
    `Slow queries share one child process, which most recently started ${childRuns.latestMethod()}. Add an index, or request less data`

  // The handler's first run throws this error, and the core catches it and calls the function in it.
  return (handler: Handler, slow: SlowStatement): Error =>
    new SlowQuery((host) =>
      Effect.tapError(finish(host, handler, slow), (reason) =>
        // Refusals for overload go to the metrics and the log of the node, except those for a full disk.
        Effect.sync(() => {
          if (reason._tag !== "Overloaded" || reason.kind === "DiskFull") return
          host.countRefusals(reason, 1, reason.kind === "Starved" ? describeStarvation : describeBusyChild)
        })
      )
    )
})

const failAsStarved = (handler: Handler) =>
  Effect.suspend(() => Effect.fail(Starvation.toError(handler.timeoutMillis!)))

const describeStarvation = () =>
  "A slow query got too little CPU time to finish within queryTimeout. Check what else is running on this host, its CPU quota, and its disk"
