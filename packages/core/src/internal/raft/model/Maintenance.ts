/**
 * Describes a long task of the application that holds up writes, which in practice is a SQL migration. Errors
 * and the node's health carry this record, so that callers and operators learn why writes are waiting.
 */
import * as Duration from "effect/Duration"
import * as Schema from "effect/Schema"

/**
 * A long-running task of the application. All writes wait while the leader is running it.
 *
 * @since 0.1.0
 * @category models
 */
export const Maintenance = Schema.Struct({
  /** The name of the state machine to which the task belongs. */
  machine: Schema.String,
  /**
   * The task's position in the state machine's list of tasks, starting at 1. If several tasks run together,
   * this is the position of the first.
   */
  position: Schema.Natural,
  /** The application's name for the task, for use in messages. */
  name: Schema.String,
  /** How long this node has been running the task. After a restart, the task starts over. */
  runningMillis: Schema.Natural
})
export type Maintenance = typeof Maintenance.Type

/** Formats a running time, such as "0.4 s" or "12m 5s". */
export const formatRunningTime = (millis: number): string =>
  millis < 60_000
    ? `${(millis / 1000).toFixed(1)} s`
    : Duration.format(Duration.seconds(Math.round(millis / 1000)))

/**
 * Describes the wait in a sentence with no final period, for the message of an error. The sentence does not
 * say whether a write took effect; only the error's `outcome` does.
 */
export const describeWait = ({ machine, name, runningMillis }: Maintenance): string =>
  `Writes wait for ${name} of ${machine}, which has been running for ${formatRunningTime(runningMillis)}`
