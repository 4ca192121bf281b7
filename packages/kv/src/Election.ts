/**
 * Leader election: one of several processes runs a task, and another takes over when that process stops.
 *
 * An election is a lock (see `Lock`) that a process tries to reacquire after losing it. The _leader_ is the
 * process that holds the lock. It is one of your processes, and has nothing to do with the leader of the Raft
 * cluster. An election and a lock with the same name use the same keys.
 *
 * **Example**
 *
 * ```ts
 * import { Console, Effect } from "effect"
 * import { Election } from "@effect-raft/kv"
 *
 * const cron = Election.runWhileLeader("cron", { value: "host-1" })(() =>
 *   Effect.andThen(Console.log("leading"), Effect.never)
 * )
 * ```
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Kv } from "./Kv.ts"
import type * as KvError from "./KvError.ts"
import * as Lock from "./Lock.ts"
import { heldBy, queueOf } from "./internal/LockQueue.ts"
import type { Entry } from "./internal/store/Entry.ts"
import type { Changes, Reset } from "./internal/Changes.ts"
import * as Errors from "./internal/Errors.ts"

/**
 * Runs a task while this process is the leader. If it loses leadership, the task is interrupted, and restarts
 * when the process is next elected. The effect completes when the task does. It keeps retrying while the
 * store is unreachable.
 *
 * A leader that was suspended may not notice at once that it has been replaced, so for a moment two processes
 * can run the task. Pass the fencing token to every system that the task changes, so that it can reject the
 * former leader.
 *
 * @since 0.1.0
 * @category functions
 */
export const runWhileLeader =
  (name: string, options?: Lock.Options) =>
  <A, E, R>(
    task: (leader: Lock.Held) => Effect.Effect<A, E, R>
  ): Effect.Effect<
    A,
    E | KvError.KvError<Exclude<KvError.LockReason, KvError.LeaseLost>>,
    Exclude<R, Scope.Scope> | Kv
  > =>
    // The task's result is wrapped in an `Exit`, which `flatten` unwraps at the end, so that only the lock's
    // errors are logged and retried. Otherwise a task that fails with a `KvError` of its own could be
    // mistaken for a lost election, and run again.
    Lock.withLock(
      name,
      options
    )((held) => Effect.exit(task(held))).pipe(
      Effect.tapError(({ message }) => Effect.logWarning(`Not the leader of ${name}: ${message}`)),
      Effect.retry({
        while: (error) => error.reason._tag === "LeaseLost" || error.isRetryable,
        schedule: Schedule.spaced("1 second")
      }),
      Errors.ruleOut("LeaseLost"),
      Effect.flatten
    )

/**
 * The elected process.
 *
 * @since 0.1.0
 * @category models
 */
export interface Leader extends Lock.Held {
  /** The value that the leader published. */
  readonly value: string
}

/**
 * Emits the current leader, and then every change of leader. It emits `None` when there is no leader.
 *
 * @since 0.1.0
 * @category functions
 */
export const observe = (
  name: string
): Stream.Stream<Option.Option<Leader>, KvError.KvError<KvError.ReadReason>, Kv> =>
  Stream.unwrap(Kv.useSync((kv) => kv.follow({ prefix: `${name}/` }))).pipe(
    Stream.mapAccum(
      () => new Map<string, Entry>(),
      (previousEntries, update) => {
        const entries = applyUpdate(previousEntries, update)
        const [leaderEntry] = queueOf(name, Array.from(entries.values()))
        return [entries, [Option.fromUndefinedOr(leaderEntry)]]
      }
    ),
    Stream.map(Option.map(toLeader)),
    // An update that only adds or removes a waiting process yields the same leader again, so drop the
    // repetitions.
    Stream.changes
  )

/** With `ignoreBOM`, a byte order mark at the start of a value is kept instead of being stripped. */
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

const toLeader = (entry: Entry): Leader => ({ ...heldBy(entry), value: decoder.decode(entry.value) })

/** Applies an item of `kv.follow` to a copy of `entries`, which holds the election's entries by key. */
const applyUpdate = (entries: ReadonlyMap<string, Entry>, update: Reset | Changes): Map<string, Entry> => {
  if (update._tag === "Reset") return new Map(update.entries.map((entry) => [entry.key, entry]))
  const next = new Map(entries)
  for (const change of update.changes) {
    if (change._tag === "Put") next.set(change.entry.key, change.entry)
    else next.delete(change.key)
  }
  return next
}
