/**
 * Records which workflows have asked for a child. A parent that is replayed would execute a missing child
 * again, so `Lifetimes.ts` keeps the child for them.
 *
 * A _link_ is a request to a child that names a parent. The child's run names only the parent that has
 * started it, and Effect registers another parent only if that waits for a child which is still running. For
 * the remaining parents, the state machine adds a _hold_: a link that is finished from the start. A hold is
 * deleted with the child, or when its parent completes or is deleted.
 *
 * From version 2 on, a child is also marked as _shared_ once anyone but its starter has asked for it. Unlike
 * a hold, that mark stays, so that `Restarts.ts` never repeats a child on which someone else has relied.
 */
import { isSettled, isWorkflowRun, type NewRequest, type Request, Tags } from "../machine/Message.ts"
import type { Messages, Moment } from "../machine/Messages.ts"
import { holdFor, markKey } from "../workflows/Runs.ts"
import { workflowNameOf } from "../workflows/WorkflowIndex.ts"

/** Adds a hold if a workflow has sent `duplicate` to ask for a child that someone else has started. */
export const holdChild = (
  messages: Messages,
  duplicate: NewRequest,
  original: Request,
  now: Moment
): void => {
  const parent = messages.withKey(duplicate.parent)
  if (!isWorkflowRun(duplicate) || parent === undefined || isSettled(parent)) return
  if (parent === original || duplicate.parent === original.parent) return
  addHold(messages, { ...duplicate, shard: original.shard }, now)
}

/** Stores a hold that links the same two workflows as `link`. */
export const addHold = (messages: Messages, link: NewRequest, now: Moment): void =>
  addMark(messages, { ...link, ...holdFor(link) }, now)

/** Marks a child as shared, unless `duplicate` comes from its starter or from the child itself. */
export const markShared = (messages: Messages, duplicate: NewRequest, child: Request, now: Moment): void => {
  if (!isWorkflowRun(duplicate) || child.parent === null) return
  if (duplicate.parent === child.parent || duplicate.parent === child.primaryKey) return
  addMark(
    messages,
    { ...child, tag: Tags.shared, primaryKey: markKey(child, Tags.shared), parent: null },
    now
  )
}

/** Whether anyone but its starter has asked for this child. Before version 2, only links recorded that. */
export const isShared = (messages: Messages, child: Request): boolean =>
  messages.eachOfEntity(child.entityType, child.entityId).some(({ parent, tag }) => {
    const isOtherParent = parent !== null && parent !== child.parent && tag !== Tags.restart
    return isOtherParent || tag === Tags.shared
  })

type Mark = Pick<Request, "entityId" | "entityType" | "parent" | "shard" | "tag"> & {
  readonly primaryKey: string
}

/**
 * Stores a request that is finished from the start, so that no runner reads it, unless it is stored already.
 */
export const addMark = (messages: Messages, mark: Mark, { index, timestampMillis }: Moment): void => {
  const { entityId, entityType, parent, primaryKey, shard, tag } = mark
  // The key also serves as the id. Effect's ids are numbers, but another client may have chosen any id.
  if (messages.withKey(primaryKey) !== undefined || messages.withIds([primaryKey]).length > 0) return
  messages.restore({
    _tag: "Request",
    id: primaryKey,
    shard,
    entityType,
    entityId,
    tag,
    primaryKey,
    deliverAtMillis: null,
    body: "{}",
    parent,
    arrival: index,
    position: index,
    replies: [],
    signals: [],
    savedMillis: timestampMillis,
    openedMillis: timestampMillis,
    endedMillis: timestampMillis
  })
}

/**
 * The requests that tell Effect which parents to wake when a child ends. Effect registers a parent only if it
 * has seen the child unfinished, but the child that it saw may have expired and started again since. So the
 * hold of an unfinished parent counts as a registration too.
 */
export const registrationsAmong = (
  messages: Messages,
  requests: ReadonlyArray<Request>
): ReadonlyArray<Request> => {
  const registered = requests.filter(({ tag }) => tag === "parent")
  const registeredKeys = new Set(registered.map(({ parent }) => parent))
  const ofHolds = requests.flatMap((hold) => {
    if (hold.tag !== "hold" || registeredKeys.has(hold.parent)) return []
    const parent = messages.withKey(hold.parent)
    return parent === undefined || isSettled(parent) ? [] : toRegistration(hold, parent)
  })
  return [...registered, ...ofHolds]
}

const toRegistration = (hold: Request, parent: Request): Request => {
  const shardGroup = parent.shard.slice(0, parent.shard.lastIndexOf(":"))
  const payload = { workflowName: workflowNameOf(parent), executionId: parent.entityId, shardGroup }
  // Effect expects a number as the id.
  return { ...hold, id: String(hold.arrival), tag: "parent", body: JSON.stringify({ payload, headers: {} }) }
}
