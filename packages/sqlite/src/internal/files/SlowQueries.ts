/**
 * Finishes the queries that have a slow statement, one at a time (see docs/decisions/slow-sql.md).
 *
 * The node commits, and opens that commit twice: here, and in the child process. `allow` and the handler run
 * again on the connection here, and the child computes each slow statement for them (see `sql/QueryRuns`). So
 * the whole answer is from one state, which is no older than that of the first run, while commands go on in
 * the main connection.
 */
import { ErrorText, Monotonic, type QueryHost, SlowQuery, Starvation } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Hash from "effect/Hash"
import * as Option from "effect/Option"
import * as RcRef from "effect/RcRef"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Child from "../child/Child.ts"
import { readCommitId } from "../child/Reader.ts"
import { Database } from "../sql/Database.ts"
import * as Errors from "../sql/Errors.ts"
import { methodOf, QueryRuns, type SlowStatement, timedOut } from "../sql/QueryRuns.ts"
import * as QuerySpace from "../sql/QuerySpace.ts"
import * as Sqlite from "../sql/Sqlite.ts"
import type { Handler, Prepared } from "../sql/Statements.ts"
import { cpuStopwatch } from "../sql/CpuStopwatch.ts"
import { stopwatch } from "../sql/Stopwatch.ts"
import { ResultTooLarge } from "../sql/Values.ts"
import * as ChildQueue from "./ChildQueue.ts"
import { isDamage, isFullDisk, isUnreadable } from "./FileErrors.ts"
import type { Readers } from "./Generation.ts"

/** The child ends after this time without a query. */
const childIdleMillis = 30_000

/** After a failed start, slow statements run on the event loop for this time. */
const startBackoffMillis = 10_000

/** How often a query tries to open one commit twice, or to get a child that survives it. */
const [maxOpenings, maxChildren] = [10, 2]

/**
 * While the child is busy, a query may try the event loop for this long. After a long trial the next one
 * waits three times as long.
 */
const [maxTrialMillis, longTrialMillis, restFactor] = [100, 20, 3]

/**
 * A trial cannot be ended within rows that are not counted, as in a full-text search. If one takes this long,
 * its statement gets no trial for a thousand times as long, whatever its values. Otherwise each new search
 * word could block the node again.
 */
const [overrunMillis, suspensionFactor] = [2 * maxTrialMillis, 1000]

/**
 * How long the child may take to report its CPU time at a query's deadline. One that takes longer is starved.
 */
const maxReportMillis = 500

/** How many statements are remembered whose trial has failed. */
const maxRemembered = 1000

/** The query must run on the event loop. `because` completes its error if it is too expensive for that. */
class NoChild extends Data.TaggedError("NoChild")<{ readonly because: string }> {}

/** The child gets so little CPU time that each of its snapshots is outdated before it is open. */
class ChildBehind extends Data.TaggedError("ChildBehind")<{}> {}

/**
 * The query would take the reserve of the disk. It gets no other attempt, because that would need the same
 * space.
 */
class NoSpace extends Data.TaggedError("NoSpace")<{}> {}

/** A query, and the last slow statement that it has come to. */
interface Call {
  readonly method: string
  prepared: Prepared
  /** The CPU time of its runs on the event loop. */
  cpuMillis: number
  /** The free disk space when its snapshot was opened. */
  freeBytes: number
  /** Its child, and the CPU time which that had used before. */
  inChild?: { readonly child: Child.Child; readonly beganCpuMillis: number }
}

/** The CPU time that a running query has used so far, here and in the child. */
const measureCpuMillis = Effect.fnUntraced(function* (call: Call) {
  if (call.inChild === undefined) return call.cpuMillis
  const { beganCpuMillis, child } = call.inChild
  yield* Effect.timeoutOption(child.updateCpuMillis, maxReportMillis)
  return call.cpuMillis + child.cpuMillis() - beganCpuMillis
})

/** Identifies the first slow statement of a query: with its values, and by its text alone. */
interface Hashes {
  readonly withValues: number
  readonly text: number
}

/** `current` returns the file that the main connection uses. The result is its `onSlowQuery`. */
export const make = Effect.fnUntraced(function* (
  main: Database,
  current: () => { readonly path: string; readonly readers: Readers }
) {
  const clock = yield* Clock.Clock
  const nowMillis = () => Monotonic.millisOf(clock)
  const shared = yield* RcRef.make({ acquire: Child.start, idleTimeToLive: childIdleMillis })
  const queue = yield* ChildQueue.make
  const trying = yield* Semaphore.make(1)
  let restUntilMillis = -Infinity
  let latestMethod = "no query"
  let failedStart: { readonly error: NoChild; readonly untilMillis: number } | undefined
  /**
   * The hashes of slow statements, with their values, for which an attempt on the event loop would be in
   * vain.
   */
  const tooExpensive = new Set<number>()
  /** Until when a statement gets no trial, by the hash of its text. */
  const suspendedUntilMillis = new Map<number, number>()

  const askOn = <A>(host: QueryHost<A>, database: Database, runs: QueryRuns) => {
    database.continued = runs
    const answer = host.ask(database)
    database.continued = undefined
    return answer
  }

  const askOnEventLoop = <A>(host: QueryHost<A>, because: string) =>
    Effect.flatten(host.inTimeSlice(() => askOn(host, main, new QueryRuns(false, because))))

  const isWorthTrying = (waiter: ChildQueue.Waiter, hashes: Hashes) =>
    (!waiter.hasChild() || current().readers.isWalLarge()) &&
    !tooExpensive.has(hashes.withValues) &&
    nowMillis() >= (suspendedUntilMillis.get(hashes.text) ?? -Infinity)

  /**
   * What the event loop can answer does not wait behind a report. `undefined` if the query needs the child.
   */
  const tryOnEventLoop = Effect.fnUntraced(function* <A>(
    host: QueryHost<A>,
    waiter: ChildQueue.Waiter,
    hashes: Hashes
  ) {
    const restMillis = restUntilMillis - nowMillis()
    if (restMillis > 0 && isWorthTrying(waiter, hashes)) yield* Effect.sleep(restMillis)
    if (!isWorthTrying(waiter, hashes)) return undefined
    return yield* host.inTimeSlice(() => {
      const runs = new QueryRuns(false, "the child process is busy")
      const [beganMillis, beganCpuMillis] = [stopwatch.now(), cpuStopwatch.now()]
      runs.giveUpAtMillis = beganMillis + maxTrialMillis
      const answer = askOn(host, main, runs)
      const tookMillis = stopwatch.now() - beganMillis
      if (tookMillis >= longTrialMillis) restUntilMillis = nowMillis() + restFactor * tookMillis
      // The rest protects the node, whatever has delayed the trial. But a statement is not remembered for a
      // busy host.
      const cpuMillis = cpuStopwatch.now() - beganCpuMillis
      const costMillis = Starvation.isStarved(cpuMillis, tookMillis) ? cpuMillis : tookMillis
      const hasTooManyRows = Option.exists(
        Exit.findErrorOption(answer),
        ({ _tag }) => _tag === "QueryTooExpensive"
      )
      if (tooExpensive.size >= maxRemembered) tooExpensive.clear()
      if (hasTooManyRows || costMillis > maxTrialMillis) tooExpensive.add(hashes.withValues)
      if (suspendedUntilMillis.size >= maxRemembered) suspendedUntilMillis.clear()
      if (costMillis > overrunMillis)
        suspendedUntilMillis.set(hashes.text, nowMillis() + suspensionFactor * costMillis)
      return hasTooManyRows || runs.pending !== undefined ? undefined : answer
    })
  }, Semaphore.withPermit(trying))

  const acquireChild = Effect.gen(function* () {
    if (failedStart !== undefined && nowMillis() < failedStart.untilMillis) return yield* failedStart.error
    const child = yield* Effect.catch(RcRef.get(shared), ({ message }) => {
      const error = new NoChild({ because: "this node cannot start its child process; its log says why" })
      failedStart = { error, untilMillis: nowMillis() + startBackoffMillis }
      const warning = `Slow queries run on the event loop, under maxQueryRows, because the child process cannot start: ${message}`
      return Effect.andThen(Effect.logWarning(warning), error)
    })
    yield* Effect.addFinalizer(() => (child.isRunning() ? Effect.void : RcRef.invalidate(shared)))
    return child
  })

  /**
   * Opens the last commit here and in the child. `undefined` if another commit came between the two, which
   * never waits for them.
   */
  const openTwice = Effect.fnUntraced(function* (child: Child.Child, call: Call, wallMillis: number) {
    const { path, readers } = current()
    yield* readers.pin
    const cannotOpen = (cause: unknown) =>
      new NoChild({ because: `this node cannot open a snapshot: ${ErrorText.messageOf(cause)}` })
    call.freeBytes = yield* Effect.try({ try: () => QuerySpace.readFreeBytes(path), catch: cannotOpen })
    const floorBytes = QuerySpace.toFloorBytes(call.freeBytes)
    // A child that does not close its connection in time is killed, which closes it too.
    yield* Effect.addFinalizer(() => Effect.exit(Effect.timeout(child.call("closeSnapshot"), "1 second")))
    const childsId = yield* Effect.catchTag(
      child.call("openSnapshot", { path, nowMillis: wallMillis, floorBytes }),
      "CallFailed",
      cannotOpen
    )
    const db = yield* Effect.acquireRelease(
      Effect.try({
        try: () => new (Sqlite.load().DatabaseSync)(path, { readOnly: true }),
        catch: cannotOpen
      }),
      (opened) => Effect.sync(() => opened.close())
    )
    return yield* Effect.try({
      try: () => {
        const snapshot = new Database(db)
        // A snapshot has no writes to lose, so its other faults end only this query.
        snapshot.onFault = (cause) => {
          if (isFullDisk(cause)) return QuerySpace.outOfSpace(call.freeBytes)
          return isUnreadable(cause) ? main.onFault(cause) : cause
        }
        snapshot.stats = main.stats
        snapshot.countMillis = main.countMillis
        db.exec("BEGIN")
        // The main connection is compared too, so that no query sees a file or a commit that the node has not
        // applied.
        return readCommitId(db) === childsId && readCommitId(main.db) === childsId ? snapshot : undefined
      },
      catch: cannotOpen
    })
  })

  const openSnapshot = Effect.fnUntraced(function* (child: Child.Child, call: Call, wallMillis: number) {
    for (let attempts = 0; attempts < maxOpenings; attempts++) {
      yield* current().readers.isApplied.await
      const scope = yield* Scope.fork(yield* Effect.scope)
      const snapshot = yield* Scope.provide(openTwice(child, call, wallMillis), scope)
      if (snapshot !== undefined) return snapshot
      yield* Scope.close(scope, Exit.void)
    }
    return yield* new ChildBehind()
  })

  const askWithChild = Effect.fnUntraced(function* <A>(host: QueryHost<A>, call: Call) {
    latestMethod = call.method
    const child = yield* acquireChild
    call.inChild = { child, beganCpuMillis: child.cpuMillis() }
    if (!(yield* host.commit))
      return yield* new NoChild({
        because: "this node cannot commit now: it is starting or catching up, or its disk is slow"
      })
    yield* current().readers.resetLargeWal(host.commitAgain)
    const runs = new QueryRuns(false)
    const snapshot = yield* openSnapshot(child, call, runs.nowMillis())
    while (true) {
      const answer = yield* host.inTimeSlice(() => {
        const beganCpuMillis = cpuStopwatch.now()
        const exit = askOn(host, snapshot, runs)
        call.cpuMillis += cpuStopwatch.now() - beganCpuMillis
        return exit
      })
      if (runs.pending === undefined) return yield* answer
      const { isFirstOnly, prepared, values } = runs.pending
      call.prepared = prepared
      if (prepared.maySpill === true && call.freeBytes < QuerySpace.leastBytesForSort)
        return yield* new NoSpace()
      const beganMillis = nowMillis()
      const record = () =>
        main.stats.recordComputed(call.method, prepared, nowMillis() - beganMillis, "InChild")
      const computed = yield* child.call("compute", { text: prepared.rewritten, values, isFirstOnly }).pipe(
        Effect.ensuring(Effect.sync(record)),
        Effect.catchTag("CallFailed", (failed) =>
          isFullDisk(failed)
            ? Effect.fail(new NoSpace())
            : Effect.succeed({ error: toError(failed), tookMillis: Infinity })
        )
      )
      runs.resolve(snapshot, computed, computed.tookMillis)
    }
  }, Effect.scoped)

  /**
   * `queryTimeout` counts from the moment at which the query gets the child. So a query never begins without
   * the time to finish, nor is blamed for its wait.
   */
  const askWithTimeout = <A>(host: QueryHost<A>, handler: Handler, call: Call) => {
    const duration = handler.timeoutMillis!
    const checkTime = (share: number) =>
      Effect.sync(() => main.stats.checkLimit(call.method, call.prepared, "queryTimeout", share))
    const starved = Effect.suspend(() => Effect.fail(Starvation.toError(duration)))
    const askWithoutBlame = () =>
      Effect.catchTag(askOnEventLoop(host, "the child process is behind"), "QueryTooExpensive", () => starved)
    const failAtDeadline = Effect.gen(function* () {
      yield* Effect.sleep(duration)
      if (Starvation.isStarved(yield* measureCpuMillis(call), duration)) return yield* starved
      yield* checkTime(Infinity)
      return yield* timedOut(handler)
    })
    return Effect.flatMap(Effect.sync(nowMillis), (beganMillis) =>
      askWithChild(host, call).pipe(
        Effect.mapError((error) =>
          error instanceof Child.ChildEnded && error.isOutOfSpace === true ? new NoSpace() : error
        ),
        Effect.tapErrorTag("ChildEnded", ({ message }) =>
          Effect.logWarning(`The child process for slow queries was lost: ${message}`)
        ),
        Effect.retry({ times: maxChildren - 1, while: ({ _tag }) => _tag === "ChildEnded" }),
        Effect.catchTags({
          NoSpace: () => Effect.fail(QuerySpace.outOfSpace(call.freeBytes, methodOf(handler))),
          NoChild: ({ because }) => askOnEventLoop(host, because),
          ChildBehind: askWithoutBlame,
          ChildEnded: ({ message }) => askOnEventLoop(host, `the child process was lost twice (${message})`)
        }),
        Effect.tap(() => checkTime(Math.min(1, (nowMillis() - beganMillis) / duration))),
        // A race and no timeout, because the child must still be alive when it is asked for its CPU time.
        Effect.raceFirst(failAtDeadline)
      )
    )
  }

  /**
   * A query waits for its trial and for the child at the same time, so that the queue sees all of its wait.
   */
  const finish = Effect.fnUntraced(function* <A>(host: QueryHost<A>, handler: Handler, slow: SlowStatement) {
    const waiter = yield* queue.enter(handler.timeoutMillis!, (limit) =>
      host.countRefusals({ kind: "QueueTimeout", bound: "slowQueryWaitMillis", limit }, 1, describeCause)
    )
    const hashes = { withValues: Hash.string(slow.key), text: Hash.string(slow.prepared.text) }
    if (isWorthTrying(waiter, hashes)) {
      const endOfTrial = Effect.flatMap(waiter.awaitChild, () =>
        isWorthTrying(waiter, hashes) ? Effect.never : Effect.undefined
      )
      const tried = yield* Effect.raceFirst(tryOnEventLoop(host, waiter, hashes), endOfTrial)
      if (tried !== undefined) return yield* tried
    }
    return yield* waiter.run(
      askWithTimeout(host, handler, {
        method: handler.name!,
        prepared: slow.prepared,
        cpuMillis: 0,
        freeBytes: Infinity
      })
    )
  }, Effect.scoped)

  const describeCause = () =>
    `Slow queries share one child process, which most recently started ${latestMethod}. Add an index, or request less data`

  const describeStarvation = () =>
    "A slow query got too little CPU time to finish within queryTimeout. Check what else is running on this host, its CPU quota, and its disk"

  return (handler: Handler, slow: SlowStatement): Error =>
    new SlowQuery((host) =>
      Effect.tapError(finish(host, handler, slow), (reason) =>
        Effect.sync(() => {
          if (reason._tag !== "Overloaded" || reason.kind === "DiskFull") return
          host.countRefusals(reason, 1, reason.kind === "Starved" ? describeStarvation : describeCause)
        })
      )
    )
})

/** A damaged page stops the node, as in the main connection. A child that runs out of memory does not. */
const toError = ({ errcode, isResultTooLarge, message }: Child.CallFailed): Error =>
  isResultTooLarge
    ? new ResultTooLarge()
    : Object.assign(
        new Error(message),
        Errors.isFault({ errcode }) && !isDamage({ errcode }) ? {} : { errcode }
      )
