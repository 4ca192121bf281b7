/**
 * The commands and queries that versions 2 and 3 of `ClusterMachine` replace, so that only expiry frees a
 * workflow's idempotency key (see `Lifetimes.ts`). This file connects their Schemas to the rules in this
 * folder. `SaveRequest` has a file of its own.
 *
 * A command changes the state in place and returns it, or changes nothing and returns an error.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import type { ClusterState } from "../machine/ClusterState.ts"
import {
  isTombstone,
  isWorkflowEntity,
  isWorkflowType,
  NewReply,
  Request,
  runIdOfJob
} from "../machine/Message.ts"
import { ReplyRefused, RetentionRefused } from "../machine/MessageError.ts"
import * as QueueCommands from "../queues/QueueCommands.ts"
import type { OfferRequest } from "../queues/QueueRecords.ts"
import { runWithId } from "../workflows/Runs.ts"
import { applyAction, CommandError } from "../workflows/WorkflowCommands.ts"
import * as Deletions from "./Deletions.ts"
import * as Requests from "./RequestsOfEntity.ts"
import * as Restarts from "./Restarts.ts"
import * as Retries from "./Retries.ts"
import * as Upgrade from "./Upgrade.ts"

type Payload<Fields extends Schema.Struct.Fields> = Schema.Struct.Type<Fields>

// --- what runners send ----------------------------------------------------------------------------------

const saveRepliesFields = { replies: Schema.Array(NewReply), runner: Schema.NullOr(Schema.String) }

/** Saves all replies or none, and continues the upgrade of the workflows from before version 2. */
const SaveReplies = {
  payload: saveRepliesFields,
  error: ReplyRefused,
  apply: (state: ClusterState, { replies, runner }: Payload<typeof saveRepliesFields>, meta: ApplyMeta) => {
    const error = state.messages.reply(replies, runner, meta)
    if (error !== undefined) return { error }
    for (const { requestId } of replies) Upgrade.handleReply(state.messages, requestId, meta)
    Upgrade.advance(state, meta)
    return { state }
  }
}

/**
 * Like `SaveReplies`, but a restarted workflow that reports its interruption gives up restarting its
 * children.
 */
const SaveRepliesOfVersion3 = {
  ...SaveReplies,
  apply: (state: ClusterState, payload: Payload<typeof saveRepliesFields>, meta: ApplyMeta) => {
    const result = SaveReplies.apply(state, payload, meta)
    if ("error" in result) return result
    const answered = state.messages.withIds(payload.replies.map(({ requestId }) => requestId))
    for (const request of answered) Restarts.dropMarksIfInterrupted(state.messages, request)
    return result
  }
}

const deleteEntityFields = { entityType: Schema.String, entityId: Schema.String }

/**
 * Deletes all requests to an entity. It is refused for a workflow, whose key it would free. It is allowed for
 * a workflow's timers, which are a separate entity, and which Effect deletes after an interrupt.
 */
const DeleteEntity = {
  payload: deleteEntityFields,
  error: RetentionRefused,
  apply: (state: ClusterState, { entityId, entityType }: Payload<typeof deleteEntityFields>) => {
    if (isWorkflowEntity(entityType)) return { error: new RetentionRefused({ entityType }) }
    state.messages.deleteEntity(entityType, entityId)
    return { state }
  }
}

const deleteFinishedFields = { entityType: Schema.String, beforeMillis: Schema.Finite, limit: Schema.Natural }

/**
 * Deletes up to `limit` requests of an entity type that were answered before `beforeMillis`, and returns how
 * many. It is refused for workflows and for their timers, because a replay needs even the old ones.
 */
const DeleteFinished = {
  payload: deleteFinishedFields,
  success: Schema.Natural,
  error: RetentionRefused,
  apply: (state: ClusterState, { beforeMillis, entityType, limit }: Payload<typeof deleteFinishedFields>) => {
    if (isWorkflowType(entityType)) return { error: new RetentionRefused({ entityType }) }
    return { state, success: state.messages.deleteFinished(entityType, beforeMillis, limit) }
  }
}

/**
 * Adds an element to a queue. If it is the job of a workflow that was deleted while it ran, it is dropped.
 */
const OfferElement = {
  ...QueueCommands.commands.OfferElement,
  apply: (state: ClusterState, offer: OfferRequest, meta: ApplyMeta) => {
    const runId = runIdOfJob(offer)
    const isJobOfDeletedWorkflow = runId !== undefined && state.messages.withIds([runId]).some(isTombstone)
    if (isJobOfDeletedWorkflow) return { state }
    return QueueCommands.commands.OfferElement.apply(state, offer, meta)
  }
}

const requestsOfEntityFields = { entityType: Schema.String, entityId: Schema.String, tag: Schema.String }

/** The stored requests to an entity that have this tag. */
const RequestsOfEntity = {
  payload: requestsOfEntityFields,
  success: Schema.Array(Request),
  read: (state: ClusterState, wanted: Payload<typeof requestsOfEntityFields>) =>
    Requests.list(state.messages, wanted)
}

// --- what operators send, where `id` is a workflow's execution id ---------------------------------------

const retryFields = {
  id: Schema.String,
  fromStart: Schema.Boolean,
  force: Schema.optionalKey(Schema.Boolean)
}

/** Runs a failed workflow again, from its failed step or from its start. */
const RetryWorkflow = {
  payload: retryFields,
  error: CommandError,
  apply: (
    state: ClusterState,
    { force = false, fromStart, id }: Payload<typeof retryFields>,
    meta: ApplyMeta
  ) =>
    applyAction(state, "retry", id, (run) =>
      fromStart ? Restarts.restart(state, run, force, meta) : Retries.retry(state, run, force, meta)
    )
}

const childrenToRetryFields = {
  id: Schema.String,
  nowMillis: Schema.Finite,
  force: Schema.optionalKey(Schema.Boolean)
}

const ExecutionIds = Schema.Array(Schema.String)
const Refusal = Schema.String

/**
 * The failed descendants to retry before a workflow, or why the retry would be refused. For an unknown id the
 * list is empty, and `RetryWorkflow` reports the error. The two cases have no tags, because clients of
 * earlier releases decode this answer. A query has no `meta.machineVersion`, so each version makes its own.
 */
const makeChildrenToRetry = (machineVersion: number) => ({
  payload: childrenToRetryFields,
  success: Schema.Union([ExecutionIds, Refusal]),
  read: (state: ClusterState, { force = false, id, nowMillis }: Payload<typeof childrenToRetryFields>) => {
    const run = runWithId(state.messages, id)
    return run === undefined ? [] : Retries.childrenToRetry(state, run, { force, machineVersion }, nowMillis)
  }
})

const deleteFields = { id: Schema.String, force: Schema.Boolean }

/** Deletes a workflow with its steps, but leaves its key taken. */
const DeleteWorkflow = {
  payload: deleteFields,
  error: CommandError,
  apply: (state: ClusterState, { force, id }: Payload<typeof deleteFields>, meta: ApplyMeta) =>
    applyAction(state, "delete", id, (run) => Deletions.remove(state, run, force, meta))
}

// --- the versions ---------------------------------------------------------------------------------------

export const ofVersion2 = {
  commands: {
    SaveReplies,
    DeleteEntity,
    DeleteFinished,
    OfferElement,
    RetryWorkflow,
    DeleteWorkflow
  },
  queries: { ChildrenToRetry: makeChildrenToRetry(2), RequestsOfEntity }
}

export const ofVersion3 = {
  commands: { SaveReplies: SaveRepliesOfVersion3 },
  queries: { ChildrenToRetry: makeChildrenToRetry(3) }
}
