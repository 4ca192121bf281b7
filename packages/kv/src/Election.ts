/**
 * Leader election: one of several processes runs a task, and another takes over when that process stops.
 *
 * An election is a lock (`Lock`), with the same keys, that a process tries to reacquire after losing it.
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
 * For a moment, a suspended leader and its successor can both run the task, so pass the fencing token to
 * everything that the task changes.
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
    // An error of the task is not one of the lock.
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
 * Emits the current leader, and then every change of leader.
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
      (candidates, item) => {
        const next = apply(candidates, item)
        return [next, [Option.fromUndefinedOr(queueOf(name, Array.from(next.values()))[0])]]
      }
    ),
    Stream.map(Option.map(toLeader)),
    Stream.changes
  )

const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

const toLeader = (entry: Entry): Leader => ({ ...heldBy(entry), value: decoder.decode(entry.value) })

const apply = (candidates: ReadonlyMap<string, Entry>, item: Reset | Changes): Map<string, Entry> => {
  if (item._tag === "Reset") return new Map(item.entries.map((entry) => [entry.key, entry]))
  const next = new Map(candidates)
  for (const change of item.changes) {
    if (change._tag === "Put") next.set(change.entry.key, change.entry)
    else next.delete(change.key)
  }
  return next
}
