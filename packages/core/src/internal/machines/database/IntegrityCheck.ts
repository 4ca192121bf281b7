/**
 * Checks the integrity of the copy of a database that was made for a backup. `DatabaseSnapshots` uses it. The
 * digests that nodes compare do not cover SQL indexes, so this check can find a damaged index before a
 * command depends on it.
 *
 * The check can take much longer than the backup, so it runs in the background and keeps the copy until it
 * ends. Only one check runs at a time, and a backup that is taken meanwhile is not checked.
 *
 * Damage is reported in a metric and a warning, but never stops the node. All nodes may have the same damage,
 * for example after they were restored from the same backup, and then the whole cluster would stop.
 *
 * Every copy also gets SQLite's `quick_check`, which is many times faster, but finds only broken pages.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Scope from "effect/Scope"
import type { Copy } from "../model/DatabasePort.ts"
import * as ErrorText from "../../util/ErrorText.ts"
import * as MachineMetrics from "../model/MachineMetrics.ts"

type Check = NonNullable<Copy["checkIntegrity"]>

/** A check that has been requested, and has not finished yet. */
interface PendingCheck {
  readonly check: Check
  /** Gives up the check's hold on the copy. */
  readonly release: Effect.Effect<void>
}

/** Runs a check and reports its result. If the check itself fails, that only causes a warning. */
const checkAndReport = Effect.fnUntraced(
  function* (machine: string, check: Check) {
    const finding = yield* check
    yield* Metric.update(MachineMetrics.backupDamaged, finding === undefined ? 0 : 1)
    if (finding === undefined) return
    yield* Effect.logWarning(
      ErrorText.withSteps(
        `${machine}: this node's database and the backup just taken from it are damaged: ${ErrorText.escape(finding)}`,
        "Take a backup from another node",
        `If that node finds no damage, stop this node. ${ErrorText.ifOthersHaveLeader}, move its directory aside and rebuild it`,
        "If all nodes report the same index, release a migration with REINDEX"
      )
    )
  },
  (reported, machine) =>
    Effect.catch(reported, ({ message }) =>
      Effect.logWarning(`${machine}: the backup could not be checked: ${message}`)
    )
)

export const make = (machine: string) => {
  /** Set by `withCheck`, and cleared by `finish`. */
  let pending: PendingCheck | undefined
  /** Open while `pending` is set. */
  const hasWork = Latch.makeUnsafe(false)
  /** Set when `run` has ended. A check that was requested after that would never release its copy. */
  let isStopped = false

  const finish = Effect.suspend(() => {
    const release = pending?.release ?? Effect.void
    pending = undefined
    hasWork.closeUnsafe()
    return release
  }).pipe(Effect.uninterruptible)

  return {
    /**
     * Makes a copy with `capture`, and requests a check of it unless another is pending. It does not wait for
     * the check. The copy exists until the caller's Scope has closed and the check has ended.
     */
    withCheck: Effect.fnUntraced(function* <A extends { readonly files: Pick<Copy, "checkIntegrity"> }, E>(
      capture: Effect.Effect<A, E, Scope.Scope>
    ) {
      // The copy may outlive the caller's Scope, so it gets one of its own. Its holders are the caller and
      // possibly the check, and the last one to release it closes that Scope.
      const copyScope = yield* Scope.make()
      let holders = 1
      const release = Effect.suspend(() => {
        holders -= 1
        return holders === 0 ? Scope.close(copyScope, Exit.void) : Effect.void
      })
      yield* Effect.addFinalizer(() => release)
      const captured = yield* Scope.provide(capture, copyScope)
      const check = captured.files.checkIntegrity
      // If the caller's Scope has closed during the capture, the copy is already gone.
      const hasCopy = holders > 0
      if (check !== undefined && hasCopy && pending === undefined && !isStopped) {
        holders += 1
        pending = { check, release }
        hasWork.openUnsafe()
      }
      return captured
    }),
    /** Runs the requested checks until it is interrupted, and then releases the copy of an unfinished one. */
    run: hasWork.await.pipe(
      Effect.flatMap(() => checkAndReport(machine, pending!.check)),
      Effect.andThen(finish),
      Effect.forever,
      Effect.onExit(() => {
        isStopped = true
        return finish
      })
    )
  }
}
