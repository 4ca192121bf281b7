/**
 * Decides whether this release can run a scheduled _item_, a timer or a job, that is due. Another release may
 * have scheduled it, with a payload that this one doesn't understand. `Attempts.takeRunnable` acts on the
 * verdict.
 */
import * as Result from "effect/Result"
import { VersionNotActive } from "../../../RaftError.ts"
import { messageOf } from "../../util/ErrorText.ts"
import * as Versions from "../definition/Versions.ts"
import type { AttemptingNode, ScheduledReplica } from "./Dependencies.ts"
import type { Item } from "./Item.ts"

export type Verdict =
  | { readonly _tag: "Runnable" }
  /** The item may still become runnable, with another leader or after an upgrade. */
  | { readonly _tag: "Postponed" }
  /** Checking the payload has thrown `cause`, and waiting would not help. */
  | { readonly _tag: "Incompatible"; readonly cause: unknown }

const runnable: Verdict = { _tag: "Runnable" }
const postponed: Verdict = { _tag: "Postponed" }

export const classify = (node: AttemptingNode, replica: ScheduledReplica, item: Item): Verdict => {
  // While members with another API are connected, one of them may understand the item better.
  const kind = item.kind === "Job" ? "job" : "command"
  const mismatch = node.releases.checkExact(replica.machine, kind, item.payload)
  if (mismatch !== undefined) return postponed

  const checked = Result.try(() => checkPayload(replica, item))
  if (Result.isSuccess(checked)) return runnable
  // An `onFailure` command of a later version waits until that version is active.
  if (item.kind === "Command" && checked.failure instanceof VersionNotActive) return postponed
  return { _tag: "Incompatible", cause: checked.failure }
}

/**
 * Throws if this node cannot run the item's payload. An upgrade of an in-memory state machine checks the
 * pending timers, but not the failed ones, which an operator may retry afterwards. So its timers are checked
 * against the active version here.
 */
const checkPayload = ({ machine, version }: ScheduledReplica, { kind, payload }: Item): void => {
  const isJob = kind === "Job"
  if (isJob) Versions.decodeJob(machine, payload)
  else if (machine.isDatabase) machine.command.decode(payload)
  else Versions.checkItem(machine, version(), isJob, payload)
}

/** The last error of an item that is `Incompatible`. */
export const describeIncompatibility = (cause: unknown): string =>
  `it is incompatible with this release. Deploy one that accepts it and retry it, or cancel it: ${messageOf(cause)}`
