/**
 * The commands and queries that version 2 of `ClusterMachine` replaces, apart from `SaveRequest`, so that
 * they follow the rules in `Lifetimes.ts`. Their first versions say what each of them is for.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import type { ClusterState } from "../machine/ClusterState.ts"
import {
  clockType,
  isTombstone,
  isWorkflowType,
  NewReply,
  Request,
  runIdOfJob,
  runKey
} from "../machine/Message.ts"
import { ReplyRefused, RetentionRefused } from "../machine/MessageError.ts"
import type { Messages } from "../machine/Messages.ts"
import * as QueueCommands from "../queues/QueueCommands.ts"
import type { OfferRequest } from "../queues/QueueRecords.ts"
import * as Actions from "../workflows/Actions.ts"
import { registrationsAmong } from "./Holds.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import * as Restarts from "./Restarts.ts"
import { awaitsRestart, compensatingName, deferredKey, parentsOf, runWithId } from "../workflows/Runs.ts"
import * as Tombstones from "./Tombstones.ts"
import * as Upgrade from "./Upgrade.ts"
import {
  applyAction,
  commands as earlierCommands,
  queries as earlierQueries
} from "../workflows/WorkflowCommands.ts"

type Payload<Fields extends Schema.Struct.Fields> = Schema.Struct.Type<Fields>

const Force = { force: Schema.optionalKey(Schema.Boolean) }
const Retry = { ...earlierCommands.RetryWorkflow.payload, ...Force }
const Children = { ...earlierQueries.ChildrenToRetry.payload, ...Force }
const Replies = { replies: Schema.Array(NewReply), runner: Schema.NullOr(Schema.String) }
const Entity = { entityType: Schema.String, entityId: Schema.String }
const Finished = { entityType: Schema.String, beforeMillis: Schema.Finite, limit: Schema.Natural }
const Tagged = { ...Entity, tag: Schema.String }

/** The note that a workflow has saved before it ran its finalizers (see `Compensations.ts`). */
const compensationNoteOf = (messages: Messages, run: Request): Request | undefined =>
  messages.withKey(deferredKey(run, compensatingName))

/**
 * A retry of a child would also act on what its parent has undone, for example by charging for goods that the
 * parent has released. So this checks the failed workflows that have started it too.
 */
const checkNoCompensations = (messages: Messages, run: Request): Actions.Refusal | undefined => {
  // The loop also visits the runs that it adds to the set.
  const runs = new Set([run])
  for (const each of runs) {
    if (compensationNoteOf(messages, each) !== undefined)
      return each === run
        ? `its compensations or finalizers have run, and may have undone completed steps. ${Actions.chooseFlag}`
        : `its parent ${Actions.describe(each)}, and has run compensations or finalizers. Retry the parent instead, or force the retry (--force)`
    const starter = parentsOf(messages, each).find(({ primaryKey }) => primaryKey === each.parent)
    if (starter !== undefined && outcomeOf(starter).state === "failed") runs.add(starter)
  }
  return undefined
}

const toRetryOptions = (messages: Messages, force = false): Actions.RetryOptions => ({
  force,
  check: (run) =>
    Restarts.checkNotMarked(messages, run) ??
    Restarts.checkNoDeletedChild(messages, run) ??
    (force ? undefined : checkNoCompensations(messages, run))
})

const retry = (state: ClusterState, run: Request, force: boolean | undefined, meta: ApplyMeta) => {
  const refusal = Actions.retry(state, run, meta, toRetryOptions(state.messages, force))
  const note = compensationNoteOf(state.messages, run)
  if (refusal === undefined && note !== undefined) state.messages.remove(note)
  return refusal
}

export const commands = {
  SaveReplies: {
    payload: Replies,
    error: ReplyRefused,
    apply: (state: ClusterState, { replies, runner }: Payload<typeof Replies>, meta: ApplyMeta) => {
      const error = state.messages.reply(replies, runner, meta)
      if (error !== undefined) return { error }
      for (const { requestId } of replies) Upgrade.noteReply(state.messages, requestId, meta)

      Upgrade.advance(state, meta)
      return { state }
    }
  },
  /** Effect clears the timers of a workflow that was interrupted, which frees no key. */
  DeleteEntity: {
    payload: Entity,
    error: RetentionRefused,
    apply: (state: ClusterState, { entityId, entityType }: Payload<typeof Entity>) => {
      if (isWorkflowType(entityType) && entityType !== clockType)
        return { error: new RetentionRefused({ entityType }) }
      state.messages.deleteEntity(entityType, entityId)
      return { state }
    }
  },
  DeleteFinished: {
    payload: Finished,
    success: Schema.Natural,
    error: RetentionRefused,
    apply: (state: ClusterState, { beforeMillis, entityType, limit }: Payload<typeof Finished>) =>
      isWorkflowType(entityType)
        ? { error: new RetentionRefused({ entityType }) }
        : { state, success: state.messages.deleteFinished(entityType, beforeMillis, limit) }
  },
  /** Drops the job of a workflow that was deleted while it ran. */
  OfferElement: {
    ...QueueCommands.commands.OfferElement,
    apply: (state: ClusterState, offer: OfferRequest, meta: ApplyMeta) => {
      const runId = runIdOfJob(offer)
      const isOfDeleted = runId !== undefined && state.messages.withIds([runId]).some(isTombstone)
      return isOfDeleted ? { state } : QueueCommands.commands.OfferElement.apply(state, offer, meta)
    }
  },
  RetryWorkflow: {
    ...earlierCommands.RetryWorkflow,
    payload: Retry,
    apply: (state: ClusterState, { force, fromStart, id }: Payload<typeof Retry>, meta: ApplyMeta) =>
      applyAction(state, "retry", id, (run) =>
        fromStart ? Restarts.restart(state, run, meta) : retry(state, run, force, meta)
      )
  },
  DeleteWorkflow: {
    ...earlierCommands.DeleteWorkflow,
    apply: (
      state: ClusterState,
      { force, id }: Payload<typeof earlierCommands.DeleteWorkflow.payload>,
      meta: ApplyMeta
    ) => applyAction(state, "delete", id, (run) => Tombstones.remove(state, run, force, meta))
  }
}

export const queries = {
  ChildrenToRetry: {
    ...earlierQueries.ChildrenToRetry,
    payload: Children,
    read: (state: ClusterState, { force, id, nowMillis }: Payload<typeof Children>) => {
      const run = runWithId(state.messages, id)
      if (run === undefined) return []
      return Actions.childrenToRetry(state, run, nowMillis, toRetryOptions(state.messages, force))
    }
  },
  RequestsOfEntity: {
    payload: Tagged,
    success: Schema.Array(Request),
    read: ({ messages }: ClusterState, { entityId, entityType, tag }: Payload<typeof Tagged>) => {
      // Each replay of a parent asks for its child's run, so that must not scan the links of all the others.
      if (tag === "run" && isWorkflowType(entityType) && entityType !== clockType) {
        const run = messages.withKey(runKey(entityType, entityId))
        // A parent that finds its child here sends no command, which is what would restart the child.
        return run === undefined || isTombstone(run) || awaitsRestart(messages, run) ? [] : [run]
      }
      const requests = messages.ofEntity(entityType, entityId)
      if (tag === "parent") return registrationsAmong(messages, requests)
      return requests.filter((request) => request.tag === tag)
    }
  }
}
