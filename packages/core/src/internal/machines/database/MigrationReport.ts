/**
 * Reports a migration for as long as this node runs it: in its health, from which the metrics and the errors
 * of waiting writes take it, and in its log. The node that has asked for the migration may be long gone, as
 * after a rollback.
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

const warningIntervalMillis = 10_000

/**
 * A follower that has finished the migration does not know that its leader has not. So the leader ends a
 * waiting write a little before the follower's request timeout would, and the caller learns the reason, and
 * often that the write had no effect.
 */
const shareOfTimeout = 0.85
const checksPerTimeout = 20

/** Ends the writes that have waited at this node since `sinceMillis` or earlier. */
export type ExpireWrites = (sinceMillis: number) => void

/** Wraps `migrateThen`, which runs the migration and then the batch that begins with its entry. */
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
    /** A follower may run a migration long after the leader, as when it has just joined. */
    const describeWrites = () =>
      node.state().role._tag === "Leader"
        ? "Writes wait until it has finished"
        : "Writes wait only while the leader runs it too"
    // The creation of a database is no news, unless it takes long.
    let isLogged = position > 1

    const watch = Effect.gen(function* () {
      let warnedMillis = sinceMillis
      while (true) {
        yield* Effect.sleep(Math.min(requestTimeoutMillis / checksPerTimeout, warningIntervalMillis))
        const nowMillis = node.nowMillis()
        if (node.health.runningMigration() === undefined) return
        expireWrites(nowMillis - shareOfTimeout * requestTimeoutMillis)
        if (nowMillis - warnedMillis < warningIntervalMillis) continue
        warnedMillis = nowMillis
        isLogged = true
        const advice =
          "Let it finish: a restart runs it again from the start, and a rollback does not stop it"
        yield* log(
          "Warn",
          `${name} has been running for ${elapsed()} on this node. ${describeWrites()}. ${advice}`
        )
      }
    })

    if (isLogged) yield* log("Info", `running ${name}. ${describeWrites()}`)
    node.setRunningMigration({ machine: machine.name, name, position, sinceMillis })
    // Before the batch, whose callers continue within it.
    const end = Effect.sync(() => node.setRunningMigration(undefined))
    const postponed = yield* Effect.forkScoped(watch).pipe(
      Effect.andThen(migrateThen(Effect.andThen(end, batch))),
      Effect.scoped,
      Effect.onInterrupt(() =>
        isLogged && node.health.runningMigration() !== undefined
          ? log(
              "Warn",
              `this node is stopping after ${elapsed()} of ${name}, and will run it again at its next start`
            )
          : Effect.void
      ),
      Effect.ensuring(end)
    )
    const failure = migrations().failures.find((each) => !earlierFailures.includes(each))
    // The failure of one of this release's own migrations stops the node, which logs it.
    if (failure !== undefined && hashList(machine.migrations!.list).includes(failure.hash)) return postponed
    if (failure !== undefined)
      yield* log(
        "Warn",
        `${describeMigration(failure)} failed after ${elapsed()} and changed nothing: ${failure.error}`
      )
    else if (isLogged) yield* log("Info", `finished ${name} after ${elapsed()}`)
    return postponed
  })
