/**
 * What the model test records, and `oracle/Oracle.ts` then checks. The events come from the code of the
 * workflows, and from the answers of the public API. None is taken from the state machine's records.
 *
 * A _run_ is one life of an idempotency key, from its start until it expires. A retry continues the same run.
 */
import * as Schema from "effect/Schema"
import type * as RaftWorkflows from "../../../src/RaftWorkflows.ts"

/** The payload of a workflow. */
export const Start = Schema.Struct({
  key: Schema.String,
  /**
   * Differs in each attempt to start the key. The stored payload is that of the first, so this names the run.
   */
  run: Schema.String,
  /** The run that has sent this payload; `null` for a user. */
  parent: Schema.NullOr(Schema.String),
  isAwaited: Schema.Boolean,
  sentMillis: Schema.Finite
})
export type Start = typeof Start.Type

/**
 * A workflow is _parked_ if a step has used up its attempts, and the workflow waits for a retry without
 * undoing anything. Operators see it as failed, but it has not ended.
 */
export type State = RaftWorkflows.State | "parked"

/** A workflow as an operator sees it. */
export interface Listed extends Start {
  readonly state: State
  readonly startedMillis: number
  readonly endedMillis: number | null
  readonly hasDefect: boolean
}

export type Listing = ReadonlyArray<Listed>

/** What an operator can do to one workflow. */
export type Operation =
  | "retry"
  | "retry with force"
  | "retry from the start"
  | "retry from the start with force"
  | "interrupt"
  | "delete"
  | "delete with force"

/** Names a step of a run. */
export interface StepOfRun {
  readonly run: string
  readonly step: string
}

export const toId = ({ run, step }: StepOfRun): string => `${run}/${step}`

/** Why an attempt of `Step.make` has no result. After a lost reply or a timeout, it has done its work. */
export type AttemptFailure = "lost request" | "lost reply" | "timeout" | "RetryAfter"

export type Event =
  // --- in workflows and workers ---
  /** An activity, a job or an attempt begins. The workflow has asked for its step at `sentMillis`. */
  | ({ readonly _tag: "Began"; readonly isJob: boolean; readonly sentMillis: number } & StepOfRun)
  | ({ readonly _tag: "Ended"; readonly isJob: boolean } & StepOfRun)
  | ({ readonly _tag: "AttemptFailed"; readonly failure: AttemptFailure } & StepOfRun)
  /** The workflow has got the result of a step, perhaps in a replay. */
  | ({ readonly _tag: "Got"; readonly result: string; readonly isSuccess: boolean } & StepOfRun)
  /** The workflow has asked for a child, and was not told that the child is deleted. */
  | ({ readonly _tag: "Asked"; readonly key: string; readonly isAwaited: boolean } & StepOfRun)
  | { readonly _tag: "Compensated"; readonly run: string }
  /** The workflow calls `Step.wait`, perhaps in a replay. */
  | ({ readonly _tag: "WaitBegan"; readonly timeoutMillis: number } & StepOfRun)
  /** That call has suspended the workflow, so the log has got the wait. */
  | ({ readonly _tag: "WaitSuspended" } & StepOfRun)
  // --- at the provider ---
  | ({ readonly _tag: "Charged" } & StepOfRun)
  /** The provider was asked to refund this step, and has done so if it had charged for it. */
  | ({ readonly _tag: "Refunded" } & StepOfRun)
  // --- outside. A call is recorded where it begins, and has returned by `untilMillis`. ---
  | { readonly _tag: "Started"; readonly key: string; readonly wasDeleted: boolean }
  | ({ readonly _tag: "Approved" } & StepOfRun)
  /** A user gives a value to a `Step.wait`. */
  | ({ readonly _tag: "Signaled"; readonly result: string; readonly untilMillis: number } & StepOfRun)
  | { readonly _tag: "Listed"; readonly listing: Listing; readonly untilMillis: number }
  | {
      readonly _tag: "Operated"
      readonly run: string
      readonly operation: Operation
      readonly refusal: string | null
      readonly untilMillis: number
      /** The workflows just after the call. */
      readonly listing: Listing
    }
  /** A node goes down or comes up, which also moves shards between the other nodes. */
  | { readonly _tag: "Fault"; readonly what: string }
  /** The cluster has switched to this version of `ClusterMachine`. Each history begins with such an event. */
  | { readonly _tag: "Switched"; readonly version: number }

export type Entry = Event & { readonly millis: number }

export type EntryOf<Tag extends Entry["_tag"]> = Extract<Entry, { readonly _tag: Tag }>

/** The result of an activity, job or approval names the run that it is meant for, and is unique. */
export const makeResult = (at: StepOfRun, serial: number): string => `${toId(at)}#${serial}`

/** What a workflow records as the result of a `Step.wait` that has returned `None`. */
export const makeTimeoutResult = (at: StepOfRun): string => `${toId(at)}#timeout`

export const runOfResult = (result: string): string => result.slice(0, result.indexOf("/"))

export const isUnfinished = (state: State): boolean =>
  state === "running" || state === "suspended" || state === "parked"

export const isRestart = (operation: Operation): boolean =>
  operation === "retry from the start" || operation === "retry from the start with force"

/** One line for each entry, except for listings that show nothing new. */
export const format = (history: ReadonlyArray<Entry>): string => {
  const lines: Array<string> = []
  let lastListing = ""
  for (const { _tag, millis, ...fields } of history) {
    const { listing, ...others } = { listing: [] as Listing, ...fields }
    const states = listing
      .map(({ hasDefect, run, state }) => `${run} ${hasDefect ? "died" : state}`)
      .join(", ")
    if (_tag !== "Listed") lines.push(`${millis} ${_tag} ${JSON.stringify(others)}`)
    else if (states !== lastListing) lines.push(`${millis} Listed ${states}`)
    if (_tag === "Listed") lastListing = states
  }
  return lines.join("\n")
}
