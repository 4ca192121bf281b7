/**
 * What a leader tells operators about its scheduled items, the timers and jobs. These are lines in the
 * process's log, and not entries of the Raft log. `Attempts.ts` explains attempts and crashes.
 */
import * as Effect from "effect/Effect"
import * as BoundedLog from "../../util/BoundedLog.ts"
import type { Item } from "./Item.ts"

interface Start {
  readonly attempt: number
  /** How many leaders in a row were lost while the item ran. */
  readonly crashes: number
  readonly isAlone: boolean
}

interface FinalFailure {
  readonly attempt: number
  readonly message: string
  /** Adds a stack trace to the warning. */
  readonly cause: unknown
  /** Why the job's `onFailure` command could not be encoded, if it could not. */
  readonly onFailureError: string | undefined
  readonly isLeader: boolean
}

export const make = (machineName: string) => {
  const logWarning = BoundedLog.make("Warn")
  const logStart = BoundedLog.make("Info", 128)

  /** Logs a warning with the state machine's name, at a bounded rate for each `topic`. */
  const warn: BoundedLog.BoundedLog = (topic, text, cause) =>
    logWarning(topic, `${machineName}: ${text}`, cause)

  /**
   * If the item crashes the process, this is the last line in its log, and names the culprit. Only starts
   * without a crash can come in thousands, so only their rate is bounded.
   */
  const starting = (item: Item, { attempt, crashes, isAlone }: Start): Effect.Effect<void> => {
    const text = `${machineName}: attempt ${attempt} of ${describe(item)} is starting`
    if (crashes === 0) return logStart(item.name, `${text}; the previous leader may have been running it`)
    if (!isAlone) return Effect.logWarning(`${text}; a leader was lost while it ran`)
    return Effect.logWarning(`${text} alone, because ${crashes} leaders were lost while it ran`)
  }

  const markedAsFailed = (item: Item, failure: FinalFailure): Effect.Effect<void> => {
    const { attempt, cause, isLeader, message, onFailureError } = failure
    const note = onFailureError === undefined ? "" : `. Its onFailure cannot run: ${onFailureError}`
    // If this node no longer leads, the next leader may have begun another attempt, or have failed the item
    // itself. Then this node's report comes too late.
    const unless = isLeader ? "" : ", unless the next leader has already taken it over"
    const text = `${describe(item)} is marked as failed after attempt ${attempt}${unless}: ${message}${note}`
    return warn(`failed ${item.name}`, `${text}. ${describeFix(item)}`, cause).pipe(annotateLogs(item))
  }

  return { markedAsFailed, starting, warn }
}

export const describeKind = ({ kind }: Item): string => (kind === "Job" ? "job" : "timer")

export const describe = (item: Item): string => `the ${describeKind(item)} ${item.name} (${item.id})`

/**
 * Tells an operator what to do about a failed item. A job may have had its effect and only lost the reply, so
 * a retry without a check could pay somebody twice.
 */
export const describeFix = ({ kind, name }: Item): string => {
  const condition =
    kind === "Job"
      ? "The job may have done its work. If it is safe to repeat, fix the cause and"
      : "Once the cause is fixed,"
  return `${condition} run \`effect-raft schedule retry --name ${name}\``
}

/**
 * Adds a job's name, id and attempt to log lines, so that a search of the logs can find the failures of one
 * job.
 */
export const annotateLogs = ({ attempts, id, kind, name }: Item) =>
  Effect.annotateLogs(kind === "Job" ? { job: name, jobId: id, attempt: attempts + 1 } : {})
