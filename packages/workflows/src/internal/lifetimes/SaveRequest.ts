/**
 * The command `SaveRequest`, in each version of `ClusterMachine`. It saves a request, and returns `null`. If
 * the request is a duplicate, it returns the id and the last reply of the original instead. The command also
 * deletes expired requests, and the versions differ in which workflows they keep. A run is the stored request
 * that executes a workflow (see `Lifetimes.ts`).
 *
 * Unlike other commands, this one changes the state even if it refuses the request: expiry and the upgrade
 * come first, so that a full storage still frees space.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import type { ClusterState } from "../machine/ClusterState.ts"
import {
  isWorkflowEntity,
  isWorkflowRun,
  NewRequest,
  Reply,
  type Request,
  runKey
} from "../machine/Message.ts"
import { IdTaken, MessagesFull } from "../machine/MessageError.ts"
import { type Expiry, type Limits, type Messages, pastRetention } from "../machine/Messages.ts"
import { markIfAwaitedLater } from "./AwaitedChildren.ts"
import * as Deletions from "./Deletions.ts"
import * as EarlierRules from "./EarlierRules.ts"
import * as ExpiryOfVersion2 from "./ExpiryOfVersion2.ts"
import * as Holds from "./Holds.ts"
import * as Lapses from "./Lapses.ts"
import * as Lifetimes from "./Lifetimes.ts"
import * as Marks from "./Marks.ts"
import * as Restarts from "./Restarts.ts"
import { markIfShared } from "./SharedChildren.ts"
import * as Upgrade from "./Upgrade.ts"

const schemas = {
  payload: {
    request: NewRequest,
    // The sender's options `maxBytes` and `keepFinished`. They are part of the command, so that every node
    // applies the same limits.
    maxBytes: Schema.Natural,
    keepFinishedMillis: Schema.Natural
  },
  success: Schema.NullOr(Schema.Struct({ id: Schema.String, reply: Schema.NullOr(Reply) })),
  error: Schema.Union([IdTaken, MessagesFull])
}

type Payload = Schema.Struct.Type<typeof schemas.payload>
type Result =
  | { readonly state: ClusterState; readonly success: typeof schemas.success.Type }
  | { readonly error: typeof schemas.error.Type }

const limitsOf = ({ keepFinishedMillis, maxBytes }: Payload): Limits => ({ keepFinishedMillis, maxBytes })

export const ofVersion0 = {
  ...schemas,
  apply: (state: ClusterState, payload: Payload, meta: ApplyMeta): Result =>
    save(state, payload, meta, EarlierRules.expiryOfVersion0(state.messages))
}

export const ofVersion1 = {
  ...schemas,
  apply: (state: ClusterState, payload: Payload, meta: ApplyMeta): Result =>
    save(state, payload, meta, EarlierRules.expiryOfVersion1(state.messages), (original) =>
      Holds.addForDuplicate(state.messages, payload.request, original, meta)
    )
}

export const ofVersion2 = {
  ...schemas,
  apply: (state: ClusterState, payload: Payload, meta: ApplyMeta): Result => {
    const context = { state, limits: limitsOf(payload), now: meta }
    Upgrade.advance(state, meta)
    ExpiryOfVersion2.deleteExpiredHolders(context)
    return saveOrAnswer(state, payload, meta, ExpiryOfVersion2.expiry(context))
  }
}

export const ofVersion3 = {
  ...schemas,
  apply: (state: ClusterState, payload: Payload, meta: ApplyMeta): Result => {
    const limits = limitsOf(payload)
    Upgrade.advance(state, meta)
    Lapses.lapseOldHolds(state.messages, limits, meta)
    dropMarksLeftByVersion2(state.messages, payload.request)
    return saveOrAnswer(state, payload, meta, Lifetimes.expiry({ state, limits, now: meta }))
  }
}

/**
 * Version 3 removes the restart marks of a workflow when it is interrupted, but one that was interrupted
 * under version 2 still has them. They are removed here, before a request for a marked child can restart that
 * child.
 */
const dropMarksLeftByVersion2 = (messages: Messages, request: NewRequest): void => {
  const child = isWorkflowRun(request) ? targetRunOf(messages, request) : undefined
  if (child === undefined) return
  const owner = Marks.restartOwnerOf(messages, child)
  if (owner !== undefined) Restarts.dropMarksIfInterrupted(messages, owner)
}

/**
 * Like {@link save}, but a deleted workflow answers by itself, and a child with a restart mark is replaced.
 */
const saveOrAnswer = (state: ClusterState, payload: Payload, meta: ApplyMeta, expiry: Expiry): Result => {
  const { messages } = state
  const { request } = payload
  deleteExpiredTarget(messages, payload, meta, expiry)

  const tombstone = Deletions.findTombstone(messages, request)
  if (tombstone !== undefined) return { state, success: Deletions.answer(messages, request, tombstone, meta) }

  const run = targetRunOf(messages, request)
  if (isWorkflowRun(request) && run !== undefined && Marks.has(messages, run, "restart")) {
    if (messages.withIds([request.id]).length > 0) return { error: new IdTaken({ id: request.id }) }
    Restarts.replaceRun(state, run, request, meta)
    return { state, success: null }
  }

  return save(state, payload, meta, expiry, (original) => {
    Holds.addForDuplicate(messages, request, original, meta)
    markIfShared(messages, request, original, meta)
    markIfAwaitedLater(messages, request, original, meta)
  })
}

/**
 * Deletes the workflow that the request is addressed to, if that has expired. Otherwise a result that comes
 * early for the next workflow with that key would go to the old one.
 */
const deleteExpiredTarget = (messages: Messages, payload: Payload, now: ApplyMeta, expiry: Expiry): void => {
  const run = targetRunOf(messages, payload.request)
  if (run !== undefined) messages.deleteIfExpired(run, pastRetention(limitsOf(payload), now), expiry)
}

/** Saves the request. If it is a duplicate, `onDuplicate` gets the original. */
const save = (
  state: ClusterState,
  payload: Payload,
  meta: ApplyMeta,
  expiry: Expiry,
  onDuplicate?: (original: Request) => void
): Result => {
  const original = state.messages.save(payload.request, limitsOf(payload), meta, expiry)
  if (original instanceof MessagesFull || original instanceof IdTaken) return { error: original }
  state.maxBytes = payload.maxBytes
  if (original === undefined) return { state, success: null }
  onDuplicate?.(original)
  return { state, success: { id: original.id, reply: original.replies.at(-1) ?? null } }
}

/** The run or the tombstone of the workflow that this request is addressed to, if there is one. */
const targetRunOf = (messages: Messages, { entityId, entityType }: NewRequest): Request | undefined =>
  isWorkflowEntity(entityType) ? messages.withKey(runKey(entityType, entityId)) : undefined
