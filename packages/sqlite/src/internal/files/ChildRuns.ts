/**
 * Answers a slow query with the help of the child process. `SlowQueries` calls it for one query at a time,
 * and decides what happens after each of the errors below.
 *
 * The node commits, and opens that commit twice: in the child process, and in a read-only connection of its
 * own, the _snapshot_. The query's `allow` rule and its handler run on the snapshot. At a slow statement the
 * run is abandoned, the child process computes that statement's rows, and the next run finds them (see
 * `sql/QueryRuns`). So the whole answer is from one state, which is no older than that of the query's first
 * run, while commands continue on the main connection.
 *
 * Both connections are new for each query. One that stayed open would answer from a deleted file after a Raft
 * snapshot is installed, and confuse columns after a migration.
 */
import { ErrorText, type QueryHost } from "@effect-raft/core/unstable"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as RcRef from "effect/RcRef"
import * as Scope from "effect/Scope"
import type { DatabaseSync } from "node:sqlite"
import type { CallFailed, Child, ChildEnded } from "../child/Child.ts"
import { readCommitId } from "../child/Reader.ts"
import { cpuStopwatch } from "../sql/CpuStopwatch.ts"
import { Database } from "../sql/Database.ts"
import * as Errors from "../sql/Errors.ts"
import { QueryRuns, type SlowStatement } from "../sql/QueryRuns.ts"
import * as QuerySpace from "../sql/QuerySpace.ts"
import * as Sqlite from "../sql/Sqlite.ts"
import type { Prepared } from "../sql/Statements.ts"
import { ResultTooLarge } from "../sql/Values.ts"
import { isDamage, isFullDisk, isUnreadable } from "./FileErrors.ts"
import { type Context, runOn } from "./Reruns.ts"

/**
 * After the child process has failed to start, queries get `NoChild` for this long, without another start.
 */
const startBackoffMillis = 10_000

/** How many times a query tries to open the same commit here and in the child process. */
const maxOpenings = 10

/** How long the child process may take to report its CPU time. After that, its previous report is used. */
const maxReportMillis = 500

/**
 * The child process cannot be used, so the query must run on the event loop. If it is too expensive for that,
 * `because` becomes a part of its error message.
 */
class NoChild extends Data.TaggedError("NoChild")<{ readonly because: string }> {}

/**
 * In each of `maxOpenings` attempts, the child process and the node have opened different commits. That
 * happens if the child process gets very little CPU time.
 */
class ChildBehind extends Data.TaggedError("ChildBehind")<{}> {}

/** The query would use up the disk reserve. It gets no other attempt, which would need the same space. */
export class NoSpace extends Data.TaggedError("NoSpace")<{}> {}

/**
 * What is known about a running query. This file updates it, and `SlowQueries` needs it to explain a failure.
 */
export interface Query {
  readonly method: string
  /** The latest slow statement that the query has reached. */
  prepared: Prepared
  /** The CPU time of its runs on a snapshot. */
  ownCpuMillis: number
  /** The free disk space when its latest snapshot was opened, and `Infinity` before that. */
  freeBytes: number
  /** Its latest child process, and the CPU time which that process had used before this query. */
  inChild?: { readonly child: Child; readonly beganCpuMillis: number }
}

/** `sharedChild` starts the child process when it is needed, and keeps it for the following queries. */
export const make = (context: Context, sharedChild: RcRef.RcRef<Child, ChildEnded>) => {
  const { currentFile, main, nowMillis } = context
  /** The method of the latest query that was passed to `ask`, for warnings about overload. */
  let latestMethod = "no query"
  /** The latest failure to start the child process, and the end of its backoff. */
  let failedStart: { readonly error: NoChild; readonly untilMillis: number } | undefined

  /** Runs the query until a run ends without a new slow statement. It has no time limit of its own. */
  const ask = Effect.fnUntraced(function* <A>(host: QueryHost<A>, query: Query) {
    latestMethod = query.method
    const child = yield* acquireChild
    query.inChild = { child, beganCpuMillis: child.cpuMillis() }
    // Other connections see only what the main connection has committed.
    const hasCommitted = yield* host.commit
    if (!hasCommitted)
      return yield* new NoChild({
        because: "this node cannot commit now: it is starting or catching up, or its disk is slow"
      })
    // The WAL cannot be reset while the snapshot is open, so a steady stream of queries would let it grow.
    yield* currentFile().readers.resetLargeWal(host.commitAgain)
    // A live query never gets here, because its statements stay on the event loop.
    const isLive = false
    const runs = new QueryRuns(isLive)
    const snapshot = yield* openSnapshot(context, child, query, runs.nowMillis())

    while (true) {
      const answer = yield* host.inTimeSlice(() => chargeCpuTo(query, () => runOn(host, snapshot, runs)))
      const slow = runs.pending
      if (slow === undefined) return yield* answer
      query.prepared = slow.prepared
      if (slow.prepared.maySpill === true && query.freeBytes < QuerySpace.leastBytesForSort)
        return yield* new NoSpace()
      const computed = yield* compute(child, query.method, slow)
      runs.resolve(snapshot, computed, computed.tookMillis)
    }
  }, Effect.scoped)

  const acquireChild = Effect.gen(function* () {
    if (failedStart !== undefined && nowMillis() < failedStart.untilMillis) return yield* failedStart.error
    const child = yield* Effect.catch(RcRef.get(sharedChild), ({ message }) => {
      const error = new NoChild({ because: "this node cannot start its child process; its log says why" })
      failedStart = { error, untilMillis: nowMillis() + startBackoffMillis }
      const warning = `Slow queries run on the event loop, under maxQueryRows, because the child process cannot start: ${message}`
      return Effect.andThen(Effect.logWarning(warning), error)
    })
    // If the process has died or was killed during this query, the next query needs a new one.
    yield* Effect.addFinalizer(() => (child.isRunning() ? Effect.void : RcRef.invalidate(sharedChild)))
    return child
  })

  /**
   * Has the child process compute the rows of a statement. Unless the disk is full, an error of the statement
   * is a result too: the next run throws it in the handler, which may catch it.
   */
  const compute = (child: Child, method: string, { isFirstOnly, prepared, values }: SlowStatement) => {
    const beganMillis = nowMillis()
    const recordTime = () => main.stats.recordComputed(method, prepared, nowMillis() - beganMillis, "InChild")
    return child.call("compute", { text: prepared.rewritten, values, isFirstOnly }).pipe(
      Effect.ensuring(Effect.sync(recordTime)),
      Effect.catchTag("CallFailed", (failed) =>
        isFullDisk(failed)
          ? Effect.fail(new NoSpace())
          : Effect.succeed({ error: toStatementError(failed), tookMillis: Infinity })
      )
    )
  }

  return { ask, latestMethod: () => latestMethod }
}

/** Runs `work`, and adds its CPU time to the query's `ownCpuMillis`. */
const chargeCpuTo = <A>(query: Query, work: () => A): A => {
  const beganCpuMillis = cpuStopwatch.now()
  const result = work()
  query.ownCpuMillis += cpuStopwatch.now() - beganCpuMillis
  return result
}

/** The CPU time that a running query has used so far, in this process and in its latest child process. */
export const measureCpuMillis = Effect.fnUntraced(function* (query: Query) {
  if (query.inChild === undefined) return query.ownCpuMillis
  const { beganCpuMillis, child } = query.inChild
  yield* Effect.timeoutOption(child.updateCpuMillis, maxReportMillis)
  return query.ownCpuMillis + child.cpuMillis() - beganCpuMillis
})

/**
 * Opens the last commit in the child process and here, until the Scope closes, and returns the connection
 * here. `wallMillis` is the time for SQL's 'now' in the child process.
 *
 * Commits do not wait for this, because all writes would then wait whenever the child process waits for a
 * core. So a commit can come between the two connections, and then both are opened again.
 */
const openSnapshot = Effect.fnUntraced(function* (
  context: Context,
  child: Child,
  query: Query,
  wallMillis: number
) {
  for (let attempts = 0; attempts < maxOpenings; attempts++) {
    // The last commit may be that of a migration which the node has not applied yet.
    yield* context.currentFile().readers.isApplied.await
    const scope = yield* Scope.fork(yield* Effect.scope)
    const snapshot = yield* Scope.provide(openBoth(context, child, query, wallMillis), scope)
    if (snapshot !== "DifferentCommits") return snapshot
    yield* Scope.close(scope, Exit.void)
  }
  return yield* new ChildBehind()
})

/** One attempt of `openSnapshot`. It also updates `query.freeBytes`. */
const openBoth = Effect.fnUntraced(function* (
  { currentFile, main }: Context,
  child: Child,
  query: Query,
  wallMillis: number
) {
  const { path, readers } = currentFile()
  yield* readers.pin
  const space = yield* Effect.try({ try: () => QuerySpace.readSpace(path), catch: cannotOpen })
  query.freeBytes = space.freeBytes
  const floorBlocks = space.toFloorBlocks(QuerySpace.toFloorBytes(space.freeBytes))

  // If the child process does not close its connection in time, the timeout kills it, which closes that too.
  yield* Effect.addFinalizer(() => Effect.exit(Effect.timeout(child.call("closeSnapshot"), "1 second")))
  const childCommitId = yield* Effect.catchTag(
    child.call("openSnapshot", { path, nowMillis: wallMillis, floorBlocks }),
    "CallFailed",
    cannotOpen
  )

  const db = yield* Effect.acquireRelease(
    Effect.try({ try: () => new (Sqlite.load().DatabaseSync)(path, { readOnly: true }), catch: cannotOpen }),
    (opened) => Effect.sync(() => opened.close())
  )
  const beginRead = () => {
    const snapshot = toSnapshot(db, main, query)
    db.exec("BEGIN")
    // The main connection is compared too, so that no query sees a file or a commit that the node has not
    // applied.
    const isSameCommit = readCommitId(db) === childCommitId && readCommitId(main.db) === childCommitId
    return isSameCommit ? snapshot : ("DifferentCommits" as const)
  }
  return yield* Effect.try({ try: beginRead, catch: cannotOpen })
})

const cannotOpen = (cause: unknown) =>
  new NoChild({ because: `this node cannot open a snapshot: ${ErrorText.messageOf(cause)}` })

/** Prepares a read-only connection for the query's runs. It shares the statistics of the main connection. */
const toSnapshot = (db: DatabaseSync, main: Database, query: Query): Database => {
  const snapshot = new Database(db)
  // An unreadable file stops the node, as it does on the main connection. Any other fault ends only this
  // query, because a snapshot has no writes to lose.
  snapshot.onFault = (cause) => {
    if (isFullDisk(cause)) return QuerySpace.outOfSpace(query.freeBytes)
    return isUnreadable(cause) ? main.onFault(cause) : cause
  }
  snapshot.stats = main.stats
  snapshot.countMillis = main.countMillis
  return snapshot
}

/**
 * Rebuilds the error that a statement has thrown in the child process. The snapshot classifies it by SQLite's
 * `errcode`. A damaged page keeps its code, and so stops the node. Other faults, such as a lack of memory,
 * say nothing about the node's own process, so they lose their code and become ordinary errors.
 */
const toStatementError = ({ errcode, isResultTooLarge, message }: CallFailed): Error => {
  if (isResultTooLarge) return new ResultTooLarge()
  const error = new Error(message)
  const isFaultOfChild = Errors.isFault({ errcode }) && !isDamage({ errcode })
  return isFaultOfChild ? error : Object.assign(error, { errcode })
}
