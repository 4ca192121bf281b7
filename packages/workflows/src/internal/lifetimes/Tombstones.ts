/**
 * Deletes a workflow, from version 2 of `ClusterMachine` on.
 *
 * A deletion does not free the workflow's key, because messages for the old workflow may still be on their
 * way, such as an approval or the result of a job. A new workflow with that key would take them for its own.
 * So the run is replaced with a _tombstone_, which has the run's id, key and links, and expires like a
 * workflow.
 *
 * A tombstone's reply is the defect `WorkflowDeleted`, with which it answers whatever is sent to its workflow
 * or by it. `storage/Saving.ts` recognizes that reply: a start dies, the deleted workflow stops at its next
 * step, and anything else is dropped.
 */
import type { ClusterState } from "../machine/ClusterState.ts"
import {
  isSettled,
  isTombstone,
  isWorkflowType,
  type NewRequest,
  type Reply,
  type Request,
  Tags
} from "../machine/Message.ts"
import type { Messages, Moment } from "../machine/Messages.ts"
import { deleteStep, describe, isActive, type Refusal } from "../workflows/Actions.ts"
import { addHold } from "./Holds.ts"
import { outcomeOf } from "../workflows/Outcome.ts"
import { holdFor, parentsOf } from "../workflows/Runs.ts"

// The reply is stored, so its id and body are a format. Effect never gives a reply the id 0.
const replyId = "0"
const bodyPrefix = '{"_tag":"Failure","cause":[{"_tag":"Die","defect":{"name":"WorkflowDeleted","message":'
const bodySuffix = "}}]}"

/** The execution id of the workflow whose tombstone has this reply; `undefined` for any other reply. */
export const deletedIdOf = ({ body, id }: Pick<Reply, "body" | "id">): string | undefined =>
  id === replyId && body.startsWith(bodyPrefix)
    ? (JSON.parse(body.slice(bodyPrefix.length, -bodySuffix.length)) as string)
    : undefined

/** Deletes one workflow. Even with `force`, it is left to an unfinished parent, which would wait forever. */
export const remove = (
  state: ClusterState,
  run: Request,
  force: boolean,
  now: Moment
): Refusal | undefined => {
  const { messages } = state
  if (!force && isActive(run))
    return `it is ${outcomeOf(run).state}. Interrupt it first, or force the deletion to skip its compensations`
  // Of workflows that wait for each other, one has to go first.
  const parent = parentsOf(messages, run).find((each) => !isSettled(each) && !awaits(messages, run, each))
  if (parent !== undefined)
    return `its parent ${describe(parent)}, and needs its result. Interrupt or delete the parent first`

  const requests = messages.ofEntity(run.entityType, run.entityId)
  for (const request of requests) if (request.tag === "deferred") deleteStep(state, run, request)
  messages.deleteRun(run)
  const body = bodyPrefix + JSON.stringify(run.entityId) + bodySuffix
  // The tombstone keeps the run's id, so that a caller which is waiting for the run gets its reply.
  messages.restore({
    ...run,
    tag: Tags.tombstone,
    body: "{}",
    parent: null,
    replies: [{ id: replyId, sequence: null, body, isSuspended: false, isAcknowledged: false }],
    signals: [],
    endedMillis: now.timestampMillis
  })
  for (const link of requests) if (link.parent !== null) addHold(messages, link, now)
  return undefined
}

/** Whether `run` is `other`, or waits for it, directly or through its children. */
const awaits = (messages: Messages, run: Request, other: Request): boolean => {
  // The loop also visits the runs that it adds to the set.
  const waiting = new Set([other])
  for (const each of waiting) for (const parent of parentsOf(messages, each)) waiting.add(parent)
  return waiting.has(run)
}

/** The tombstone of the workflow that sends this request, or else of the one that it is for. */
export const tombstoneFor = (messages: Messages, request: NewRequest): Request | undefined => {
  if (!isWorkflowType(request.entityType)) return undefined
  const sender = request.tag === "run" ? messages.withKey(request.parent) : undefined
  if (sender !== undefined && isTombstone(sender)) return sender
  return messages.workflows.tombstones.get(request.entityId)
}

/** Answers a request in place of the deleted workflow, and stores nothing of it. */
export const answer = (
  messages: Messages,
  request: NewRequest,
  tombstone: Request,
  { timestampMillis }: Moment
): { readonly id: string; readonly reply: Reply | null } => {
  const deletion = { id: tombstone.id, reply: tombstone.replies[0]! }
  if (request.primaryKey === tombstone.primaryKey) {
    // A parent that has started this child without waiting for it is only being replayed, and must go on.
    const { primaryKey, tag } = holdFor(request)
    const isReplay = tag === "detachedHold" && messages.withKey(primaryKey) !== undefined
    return isReplay ? { ...deletion, reply: null } : deletion
  }
  // The old workflow still sends or gets messages, so its retention begins again. A start does not have that
  // effect, or a caller that keeps trying would keep the key taken forever.
  messages.remove(tombstone)
  messages.restore({ ...tombstone, endedMillis: timestampMillis })
  return deletion
}
