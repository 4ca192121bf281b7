import * as Duration from "effect/Duration"
import * as Schema from "effect/Schema"

/**
 * Long work of the application, for which all writes wait while the leader does it.
 *
 * @category models
 * @since 0.1.0
 */
export const Maintenance = Schema.Struct({
  machine: Schema.String,
  /** Its position in the machine's list, from 1. If several run together, that of the first. */
  position: Schema.Natural,
  /** What the application calls it in messages. */
  name: Schema.String,
  /** How long this node has been running it. A restart begins it again. */
  runningMillis: Schema.Natural
})
export type Maintenance = typeof Maintenance.Type

/** Such as "0.4 s" or "12m 5s". */
export const formatRunningTime = (millis: number): string =>
  millis < 60_000
    ? `${(millis / 1000).toFixed(1)} s`
    : Duration.format(Duration.seconds(Math.round(millis / 1000)))

/** A sentence without its full stop. It says nothing about the effect of a write, which only the error's `outcome` knows. */
export const describeWait = ({ machine, name, runningMillis }: Maintenance): string =>
  `Writes wait for ${name} of ${machine}, which has been running for ${formatRunningTime(runningMillis)}`
