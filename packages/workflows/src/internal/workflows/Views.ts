/**
 * The Schemas of what operators see of workflows, and the errors of their actions. `RaftWorkflows` exports
 * them, and `Reads.ts` builds the values.
 *
 * Points in time are milliseconds since the epoch. Starts and ends are the timestamps of log entries, and so
 * follow the leader's clock.
 */
import * as Schema from "effect/Schema"

/**
 * The state of a workflow. It counts as `running` even while it waits for a runner, and `suspended` while it
 * waits for a timer, a deferred, a job or a child. A workflow stopped by `Workflow.SuspendOnFailure` is
 * `failed`.
 *
 * @since 0.1.0
 * @category schemas
 */
export const State = Schema.Literals(["running", "suspended", "completed", "failed", "interrupted"])
export type State = typeof State.Type

/** The fields that workflows and steps have in common. */
const progressFields = {
  state: State,
  startedMillis: Schema.Finite,
  /** `null` while it is running or suspended. */
  endedMillis: Schema.NullOr(Schema.Finite),
  /** Why it has failed, as text; `null` in the other states. */
  error: Schema.NullOr(Schema.String)
}

/**
 * A workflow in a list. `id` is its execution id, and `error` has only the first line, up to 200 characters.
 *
 * @since 0.1.0
 * @category schemas
 */
export const Summary = Schema.Struct({ id: Schema.String, name: Schema.String, ...progressFields })
export type Summary = typeof Summary.Type

/**
 * One page of a list, newest first. `next` is the `cursor` of the next page; `null` on the last one.
 *
 * @since 0.1.0
 * @category schemas
 */
export const Page = Schema.Struct({ workflows: Schema.Array(Summary), next: Schema.NullOr(Schema.Natural) })
export type Page = typeof Page.Type

/**
 * The number of stored workflows with a given name and state.
 *
 * @since 0.1.0
 * @category schemas
 */
export const Count = Schema.Struct({ name: Schema.String, state: State, count: Schema.Natural })
export type Count = typeof Count.Type

/**
 * A step of a workflow. Each attempt of `Activity.retry` is a step, but all attempts of a `Step.make` are
 * one, whose failed attempts are only in the runner's log. A timer that has not fired is `suspended`. A
 * deferred or a `DurableQueue` job is stored only with its result, so it appears only once it has finished.
 * `result` and `error` are truncated to 2,000 characters, with a trailing "…".
 *
 * @since 0.1.0
 * @category schemas
 */
export const Step = Schema.Struct({
  kind: Schema.Literals(["activity", "timer", "deferred", "job", "child"]),
  /** The step's name, truncated to 200 characters. A job has its queue's name, and a child its workflow's. */
  name: Schema.String,
  /** Counts from 1. Only `Activity.retry` raises it. */
  attempt: Schema.Natural,
  ...progressFields,
  /** The result as JSON; `null` unless it has completed with a value. */
  result: Schema.NullOr(Schema.String),
  /** When a durable timer fires; `null` for the other steps. */
  dueMillis: Schema.NullOr(Schema.Finite),
  /** The execution id of a child; `null` for the other steps. */
  childId: Schema.NullOr(Schema.String)
})
export type Step = typeof Step.Type

/**
 * A workflow with its steps. `payload`, `result` and `error` are truncated to 64,000 characters, with a
 * trailing "…".
 *
 * @since 0.1.0
 * @category schemas
 */
export const Details = Schema.Struct({
  ...Summary.fields,
  /** The payload with which the workflow was started, as JSON. */
  payload: Schema.String,
  /** The result as JSON; `null` unless it has completed with a value. */
  result: Schema.NullOr(Schema.String),
  /** The workflow that started this one; `null` if there is none, or if it has been deleted. */
  parent: Schema.NullOr(Schema.Struct({ id: Schema.String, name: Schema.String })),
  /** The shard that the workflow belongs to, such as `default:7`. */
  shard: Schema.String,
  /** The address of the runner that holds its shard; `null` if none does. */
  runner: Schema.NullOr(Schema.String),
  /** Whether it was asked to stop but has not stopped yet. */
  isInterrupting: Schema.Boolean,
  /** The last 500 steps, in the order in which they started. */
  steps: Schema.Array(Step),
  /** The number of earlier steps that are not in `steps`. */
  omittedSteps: Schema.Natural
})
export type Details = typeof Details.Type

/**
 * A runner of the cluster, with the shards whose locks it holds, such as `default:7`.
 *
 * @since 0.1.0
 * @category schemas
 */
export const Runner = Schema.Struct({
  address: Schema.String,
  /**
   * The id of the Raft node in the runner's process; `null` if that process is only a client of the nodes.
   */
  node: Schema.NullOr(Schema.String),
  isHealthy: Schema.Boolean,
  shards: Schema.Array(Schema.String)
})
export type Runner = typeof Runner.Type

/**
 * The numbers to alert on.
 *
 * @since 0.1.0
 * @category schemas
 */
export const Usage = Schema.Struct({
  /** Roughly how much memory the messages use on each node. */
  bytes: Schema.Natural,
  /** The `maxBytes` of the process that most recently sent a request; `null` before the first one. */
  maxBytes: Schema.NullOr(Schema.Natural),
  /**
   * How long the oldest due message has been waiting for a final reply, even if it is being processed; 0 if
   * there is none.
   */
  oldestUnprocessedMillis: Schema.Finite,
  /** The number of stored workflows that have failed. */
  failed: Schema.Natural
})
export type Usage = typeof Usage.Type

/**
 * No stored workflow has this execution id.
 *
 * @since 0.1.0
 * @category errors
 */
export class WorkflowNotFound extends Schema.TaggedError<WorkflowNotFound>()("WorkflowNotFound", {
  id: Schema.String
}) {
  override get message() {
    return (
      `No workflow has the execution id "${this.id}". Expected a full id, from a list or from MyWorkflow.executionId(payload). ` +
      "It may also have been deleted, or have expired after keepFinished"
    )
  }
}

/**
 * The action is not possible in the workflow's current state. Nothing was changed. `reason` says what to do.
 *
 * @since 0.1.0
 * @category errors
 */
export class ActionRefused extends Schema.TaggedError<ActionRefused>()("ActionRefused", {
  action: Schema.Literals(["retry", "interrupt", "delete"]),
  id: Schema.String,
  reason: Schema.String
}) {
  override get message() {
    return `Cannot ${this.action} workflow ${this.id}: ${this.reason}`
  }
}
