/**
 * Stores the state machine's own facts about workflows, such as "Receipt has asked for Charge". `Holds.ts`,
 * `Marks.ts` and `BlanketHolds.ts` each keep one kind of fact here, and give it a type.
 *
 * Each fact is a _bookkeeping request_: a request that nobody has sent, and that is finished from the start,
 * so that no runner reads it. As a request, it is part of snapshots and indexes, and is deleted with the
 * workflow that it is addressed to. If its field `parent` names a run, that run _owns_ it, and it is also
 * deleted when the owner completes or is deleted.
 */
import { type Moment, type Request, Tags } from "../machine/Message.ts"
import type { WorkflowIndex } from "../workflows/WorkflowIndex.ts"

/** The part of the class `Messages` that is needed here. That class imports this file. */
export interface Store {
  readonly workflows: WorkflowIndex
  withKey(key: string | null): Request | undefined
  withIds(ids: ReadonlyArray<string>): ReadonlyArray<Request>
  restore(request: Request): void
  remove(request: Request): void
}

/** The fields in which bookkeeping requests differ. */
export interface Fields extends Pick<Request, "entityId" | "entityType" | "parent" | "shard" | "tag"> {
  readonly primaryKey: string
}

/** Stores a fact that arises now, unless it is stored already. */
export const add = (messages: Store, fields: Fields, now: Moment): void =>
  addWithPosition(messages, { ...fields, position: now.index, endedMillis: now.timestampMillis })

/** Like {@link add}, for a fact that chooses the request's `position` and `endedMillis` itself. */
export const addWithPosition = (
  messages: Store,
  fields: Fields & { readonly position: number; readonly endedMillis: number }
): void => {
  const { endedMillis, entityId, entityType, parent, position, primaryKey, shard, tag } = fields
  const isStored = messages.withKey(primaryKey) !== undefined
  // The key also serves as the id, which no runner's request can have, because Effect's ids are numbers. If a
  // client that writes its own commands has taken the id, the fact is dropped. Overwriting that client's
  // request would corrupt the indexes.
  const isIdTaken = messages.withIds([primaryKey]).length > 0
  if (isStored || isIdTaken) return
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
    arrival: position,
    position,
    replies: [],
    signals: [],
    savedMillis: endedMillis,
    openedMillis: endedMillis,
    endedMillis
  })
}

const tagsWithOwner = new Set<string>([Tags.hold, Tags.detachedHold, Tags.restart, Tags.blanketHold])

/** Whether this is a bookkeeping request that a run owns. Effect's own requests can name a parent too. */
export const hasOwner = ({ tag }: Request): boolean => tagsWithOwner.has(tag)

/** The holds, restart marks and blanket hold of this run. */
export const ownedBy = (messages: Store, { primaryKey }: Request): ReadonlyArray<Request> => {
  if (primaryKey === null) return []
  return messages.withIds(Array.from(messages.workflows.byParent.get(primaryKey))).filter(hasOwner)
}
