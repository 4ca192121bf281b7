/**
 * Checks the copy that a backup has made of a database. No digest covers an index, so this finds a damaged
 * one before a command does.
 *
 * The check can take much longer than the backup, so it runs in the background and keeps the copy until it
 * ends. A finding never stops the node: all nodes may have it, for example after they were restored from the
 * same backup.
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

const report = Effect.fnUntraced(
  function* (machine: string, check: Check) {
    const finding = yield* check
    yield* Metric.update(MachineMetrics.backupDamaged, finding === undefined ? 0 : 1)
    if (finding === undefined) return
    yield* Effect.logWarning(
      ErrorText.withSteps(
        `${machine}: this node's database and the backup just taken from it are damaged: ${ErrorText.escape(finding)}`,
        "Take a backup from another node",
        `If that node finds no damage, stop this node. ${ErrorText.ifOthersHaveLeader}, rebuild it on an empty directory`,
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
  const hasWork = Latch.makeUnsafe(false)
  let current: { readonly check: Check; readonly release: Effect.Effect<void> } | undefined
  let isStopped = false

  const finish = Effect.suspend(() => {
    const release = current?.release ?? Effect.void
    current = undefined
    hasWork.closeUnsafe()
    return release
  }).pipe(Effect.uninterruptible)

  return {
    /**
     * Makes a copy and has it checked, unless a check is running. The copy exists until its check and the
     * Scope have ended.
     */
    withCheck: Effect.fnUntraced(function* <A extends { readonly files: Pick<Copy, "checkIntegrity"> }, E>(
      capture: Effect.Effect<A, E, Scope.Scope>
    ) {
      const scope = yield* Scope.make()
      let users = 1
      const release = Effect.suspend(() => (--users === 0 ? Scope.close(scope, Exit.void) : Effect.void))
      yield* Effect.addFinalizer(() => release)
      const captured = yield* Scope.provide(capture, scope)
      const check = captured.files.checkIntegrity
      if (check !== undefined && current === undefined && users > 0 && !isStopped) {
        users++
        current = { check, release }
        hasWork.openUnsafe()
      }
      return captured
    }),
    run: hasWork.await.pipe(
      Effect.flatMap(() => report(machine, current!.check)),
      Effect.andThen(finish),
      Effect.forever,
      Effect.onExit(() => {
        isStopped = true
        return finish
      })
    )
  }
}
