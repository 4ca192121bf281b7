/**
 * Stores _marks_, which are flags on a stored workflow. A workflow has at most one mark of each kind. A mark
 * is stored as a bookkeeping request (see `Bookkeeping.ts`) to its workflow, and is deleted with it.
 */
import { type Moment, type Request, Tags } from "../machine/Message.ts"
import * as Bookkeeping from "./Bookkeeping.ts"

export type Mark =
  /** Someone other than the workflow's starter has asked for it (see `SharedChildren.ts`). */
  | { readonly kind: "shared" }
  /**
   * The workflow's starter had detached it, and has later asked for its result (see `AwaitedChildren.ts`).
   */
  | { readonly kind: "awaitedLater" }
  /**
   * The workflow runs from its start when it is next asked for, because its ancestor `owner` was restarted
   * (see `Restarts.ts`). The mark is deleted when the owner completes or is deleted.
   */
  | { readonly kind: "restart"; readonly owner: Request }
  /** Someone else's request has restarted a child that this workflow had started (see `Restarts.ts`). */
  | { readonly kind: "childTaken" }
  /** The workflow's blanket hold has lapsed, so a child that it needs may be gone (see `Lapses.ts`). */
  | { readonly kind: "lapsed" }

type Kind = Mark["kind"]

const keyOf = ({ entityId, entityType }: Request, kind: Kind): string =>
  `${entityType}/${entityId}/${Tags[kind]}/`

/** Marks the workflow of this run. If it has a mark of that kind already, the old mark stays. */
export const add = (messages: Bookkeeping.Store, run: Request, mark: Mark, now: Moment): void => {
  const { entityId, entityType, shard } = run
  const parent = mark.kind === "restart" ? mark.owner.primaryKey : null
  const primaryKey = keyOf(run, mark.kind)
  Bookkeeping.add(messages, { shard, entityType, entityId, tag: Tags[mark.kind], primaryKey, parent }, now)
}

export const has = (messages: Bookkeeping.Store, run: Request, kind: Kind): boolean =>
  messages.withKey(keyOf(run, kind)) !== undefined

export const remove = (messages: Bookkeeping.Store, run: Request, kind: Kind): void => {
  const stored = messages.withKey(keyOf(run, kind))
  if (stored !== undefined) messages.remove(stored)
}

/** The restarted ancestor that has marked this child, if the child has a restart mark. */
export const restartOwnerOf = (messages: Bookkeeping.Store, child: Request): Request | undefined => {
  const stored = messages.withKey(keyOf(child, "restart"))
  return stored === undefined ? undefined : messages.withKey(stored.parent)
}

/** Removes the restart marks that the restarts of `owner` have left on its descendants. */
export const removeRestartMarksOf = (messages: Bookkeeping.Store, owner: Request): void => {
  for (const stored of Bookkeeping.ownedBy(messages, owner).filter(isRestartMark)) messages.remove(stored)
}

/** Whether this request to a workflow stores its restart mark. */
export const isRestartMark = ({ tag }: Pick<Request, "tag">): boolean => tag === Tags.restart
