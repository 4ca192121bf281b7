/** A migration that a node is running. The node's health and the errors of the writes that wait for it have the same record. */
import * as Duration from "effect/Duration"
import * as Schema from "effect/Schema"

/**
 * A migration of a SQL machine that a node is running. While the leader runs it, all writes wait.
 *
 * @category models
 * @since 0.1.0
 */
export const RunningMigration = Schema.Struct({
  machine: Schema.String,
  /** Its position in the machine's list, from 1. If several run in one transaction, that of the first. */
  position: Schema.Natural,
  /** Such as "migration 3 (0002_prices)" or "migrations 3 to 5". */
  name: Schema.String,
  /** How long this node has been running it. A restart begins it again. */
  runningMillis: Schema.Natural
})
export type RunningMigration = typeof RunningMigration.Type

/** Such as "0.4 s" or "12m 5s". */
export const formatRunningTime = (millis: number): string =>
  millis < 60_000
    ? `${(millis / 1000).toFixed(1)} s`
    : Duration.format(Duration.seconds(Math.round(millis / 1000)))

/** A sentence without its full stop. It says nothing about the effect of a write, which only the error's `outcome` knows. */
export const describeWait = ({ machine, name, runningMillis }: RunningMigration): string =>
  `Writes wait for ${name} of ${machine}, which has been running for ${formatRunningTime(runningMillis)}`
