/**
 * The command `SaveRequest`, in each version of `ClusterMachine`. It saves a request, and returns `null`. If
 * the request is a duplicate, it returns the id and the last reply of the original instead. The command also
 * deletes expired requests, and the versions differ in which workflows they keep.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import type { ClusterState } from "../machine/ClusterState.ts"
import {
  clockType,
  isWorkflowRun,
  isWorkflowType,
  NewRequest,
  Reply,
  type Request,
  runKey
} from "../machine/Message.ts"
import { IdTaken, MessagesFull } from "../machine/MessageError.ts"
import { type Expiry, type Limits, type Messages, pastRetention } from "../machine/Messages.ts"
import * as EarlierRules from "./EarlierRules.ts"
import * as Holds from "./Holds.ts"
import * as Lifetimes from "./Lifetimes.ts"
import * as Restarts from "./Restarts.ts"
import { awaitsRestart } from "../workflows/Runs.ts"
import * as Tombstones from "./Tombstones.ts"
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

/** Saves the request. If it is a duplicate, `onDuplicate` gets the original. */
const save = (
  state: ClusterState,
  payload: Payload,
  meta: ApplyMeta,
  expiry: Expiry,
  onDuplicate?: (original: Request) => void
): Result => {
  const original = state.messages.save(payload.request, payload, meta, expiry)
  if (original instanceof MessagesFull || original instanceof IdTaken) return { error: original }
  state.maxBytes = payload.maxBytes
  if (original === undefined) return { state, success: null }
  onDuplicate?.(original)
  return { state, success: { id: original.id, reply: original.replies.at(-1) ?? null } }
}

export const ofVersion0 = {
  ...schemas,
  apply: (state: ClusterState, payload: Payload, meta: ApplyMeta): Result =>
    save(state, payload, meta, EarlierRules.expiry(state.messages, 0))
}

export const ofVersion1 = {
  ...schemas,
  apply: (state: ClusterState, payload: Payload, meta: ApplyMeta): Result =>
    save(state, payload, meta, EarlierRules.expiry(state.messages, 1), (original) =>
      Holds.holdChild(state.messages, payload.request, original, meta)
    )
}

export const ofVersion2 = {
  ...schemas,
  apply: (state: ClusterState, payload: Payload, meta: ApplyMeta): Result => {
    const { messages } = state
    const { request } = payload
    Upgrade.advance(state, meta)
    const expiry = Lifetimes.beginExpiry(state, payload, meta)
    const run = findUnexpiredRun(messages, request, payload, meta, expiry)

    const tombstone = Tombstones.tombstoneFor(messages, request)
    if (tombstone !== undefined)
      return { state, success: Tombstones.answer(messages, request, tombstone, meta) }

    if (run !== undefined && isWorkflowRun(request) && awaitsRestart(messages, run)) {
      if (messages.withIds([request.id]).length > 0) return { error: new IdTaken({ id: request.id }) }
      Restarts.replaceRun(state, run, request, meta)
      return { state, success: null }
    }

    return save(state, payload, meta, expiry, (original) => {
      Holds.holdChild(messages, request, original, meta)
      Holds.markShared(messages, request, original, meta)
    })
  }
}

/**
 * Returns the run or the tombstone of the workflow that this request is for, after deleting it if it has
 * expired. Otherwise a result that comes early for the next workflow with that key would go to the old one.
 */
const findUnexpiredRun = (
  messages: Messages,
  { entityId, entityType }: NewRequest,
  limits: Limits,
  meta: ApplyMeta,
  expiry: Expiry
): Request | undefined => {
  if (!isWorkflowType(entityType) || entityType === clockType) return undefined
  const run = messages.withKey(runKey(entityType, entityId))
  if (run === undefined || messages.deleteIfExpired(run, pastRetention(limits, meta), expiry))
    return undefined
  return run
}
