/**
 * Reports a migration for as long as this node runs it. It writes log lines, and records the migration in the
 * node's health, from which the metrics and the errors of waiting writes take it. `DatabaseApplier` uses it.
 *
 * Every node that runs the migration reports it, because the node that has requested it may be long gone, for
 * example after a rollback of the release.
 */
import * as Effect from "effect/Effect"
import type { NotYet } from "../../raft/Application.ts"
import { formatRunningTime } from "../../raft/model/Maintenance.ts"
import * as ErrorText from "../../util/ErrorText.ts"
import type { PlannedMigration } from "./DatabaseFiles.ts"
import { hashList } from "./MigrationHistory.ts"
import { describeMigration } from "../definition/MigrationList.ts"
import type { MachineHost } from "../host/MachineHost.ts"
import * as DatabaseReplica from "./DatabaseReplica.ts"

/** How often the node warns that the migration is still running. */
const warningIntervalMillis = 10_000

/**
 * During a migration, waiting writes fail after this share of the request timeout. A follower that has
 * finished the migration does not know that its leader has not. If the follower's own timeout ended a
 * forwarded write, it could only say that the leader did not reply. The leader's earlier error tells the
 * caller about the migration, and often that the write had no effect.
 */
const shareOfTimeout = 0.85
/** How many times in each request timeout the node looks for such writes. */
const checksPerTimeout = 20

/** Ends the writes that have waited at this node since `sinceMillis` or earlier. */
export type ExpireWrites = (sinceMillis: number) => void

/**
 * Adds the reports to `migrateThen`. That function runs the migration's scripts, and then the applier's next
 * batch of entries, which begins with the migration's entry. It returns the result of that batch, which says
 * whether a later entry was postponed in turn.
 */
export const wrap = (
  node: MachineHost,
  expireWrites: ExpireWrites,
  { name, position }: PlannedMigration,
  migrateThen: NotYet["withBatch"]
): NotYet["withBatch"] =>
  Effect.fnUntraced(function* (batch) {
    const { machine, migrations } = DatabaseReplica.find(node.replicas)!
    const { requestTimeoutMillis } = node.config
    const earlierFailures = migrations().failures
    const sinceMillis = node.nowMillis()
    const elapsed = () => formatRunningTime(node.nowMillis() - sinceMillis)
    const log = (level: "Info" | "Warn", text: string) =>
      Effect.logWithLevel(level)(ErrorText.escape(`${machine.name}: ${text}`))
    /**
     * A follower may run a migration long after the leader, for example when it has just joined. It then
     * holds up no writes.
     */
    const describeWrites = () =>
      node.state().role._tag === "Leader"
        ? "Writes wait until it has finished"
        : "Writes wait only while the leader runs it too"
    // Whether the log has mentioned this migration, and so should also say how it ends. The first migration
    // creates the database, which is not worth a line unless it takes long.
    let isAnnounced = position > 1

    /**
     * Fails the writes that have waited too long, and logs the periodic warning, until the migration has
     * ended.
     */
    const watch = Effect.gen(function* () {
      let lastWarningMillis = sinceMillis
      while (true) {
        yield* Effect.sleep(Math.min(requestTimeoutMillis / checksPerTimeout, warningIntervalMillis))
        const nowMillis = node.nowMillis()
        if (node.health.runningMigration() === undefined) return
        expireWrites(nowMillis - shareOfTimeout * requestTimeoutMillis)
        if (nowMillis - lastWarningMillis < warningIntervalMillis) continue
        lastWarningMillis = nowMillis
        isAnnounced = true
        const advice =
          "Let it finish: a restart runs it again from the start, and a rollback does not stop it"
        yield* log(
          "Warn",
          `${name} has been running for ${elapsed()} on this node. ${describeWrites()}. ${advice}`
        )
      }
    })

    const warnIfUnfinished = () => {
      if (!isAnnounced || node.health.runningMigration() === undefined) return Effect.void
      return log(
        "Warn",
        `this node is stopping after ${elapsed()} of ${name}, and will run it again at its next start`
      )
    }

    if (isAnnounced) yield* log("Info", `running ${name}. ${describeWrites()}`)
    node.setRunningMigration({ machine: machine.name, name, position, sinceMillis })
    const clearFromHealth = Effect.sync(() => node.setRunningMigration(undefined))
    const postponed = yield* Effect.forkScoped(watch).pipe(
      // The health is updated before the batch is applied. The callers that the batch answers continue while
      // it runs, and must not find the migration still running.
      Effect.andThen(migrateThen(Effect.andThen(clearFromHealth, batch))),
      Effect.scoped,
      Effect.onInterrupt(warnIfUnfinished),
      // After a failure or an interruption, the batch may not have been reached.
      Effect.ensuring(clearFromHealth)
    )

    const failure = migrations().failures.find((each) => !earlierFailures.includes(each))
    if (failure === undefined) {
      if (isAnnounced) yield* log("Info", `finished ${name} after ${elapsed()}`)
      return postponed
    }
    // If this binary lists the failed migration, `Migrator` stops the node, and that error is logged instead.
    const isOwnMigration = hashList(machine.migrations!.list).includes(failure.hash)
    if (!isOwnMigration)
      yield* log(
        "Warn",
        `${describeMigration(failure)} failed after ${elapsed()} and changed nothing: ${failure.error}`
      )
    return postponed
  })
