/**
 * The temporary triggers and the checks under which commands write. A statement must be replayed with the
 * triggers with which it was evaluated, because they change the order in which it visits rows.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Keys from "../live/Keys.ts"
import * as Catalog from "./Catalog.ts"
import * as DeferredKeys from "./DeferredKeys.ts"
import * as Growth from "./Growth.ts"

export interface Guards {
  readonly isOverQuota: boolean
  readonly checkVirtualRowids: () => void
  readonly hasDeferredViolation: (() => boolean) | undefined
  /** Only over the quota. */
  readonly watchGrowth: Growth.Watch | undefined
}

/** Replaces those that the connection has. */
export const create = (
  db: DatabaseSync,
  isOverQuota: boolean,
  probe: DeferredKeys.Probe,
  growth: Growth.Counter
): Guards => {
  Catalog.dropGuards(db)
  Catalog.guardRowids(db)
  Keys.createTriggers(db)
  return {
    isOverQuota,
    checkVirtualRowids: Catalog.rowidCheck(db, "virtual"),
    hasDeferredViolation: DeferredKeys.makeCheck(db, probe),
    watchGrowth: isOverQuota ? Growth.watch(db, growth) : undefined
  }
}
