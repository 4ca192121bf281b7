/**
 * The _guards_ of a connection are the temporary triggers and the checks under which commands write.
 * `Database.useGuards` creates them before the first command, and again when the schema has changed, or the
 * database has gone over or back under its quota.
 *
 * A trigger changes the order in which a statement visits rows. So every node must replay a statement with
 * the same triggers that the leader had when it ran the command's handler.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Triggers from "../live/Triggers.ts"
import * as Catalog from "./Catalog.ts"
import * as DeferredKeys from "./DeferredKeys.ts"
import * as Growth from "./Growth.ts"

export interface Guards {
  /** Whether these guards were made for a database that is over its quota. */
  readonly isOverQuota: boolean
  /**
   * Throws if a virtual table has the largest possible rowid, after which SQLite would choose random ones. In
   * an ordinary table a trigger refuses that rowid, but a virtual table cannot have triggers.
   */
  readonly checkVirtualRowids: () => void
  /** Whether a deferred foreign key is violated now. It is `undefined` if the schema has no such key. */
  readonly hasDeferredViolation: (() => boolean) | undefined
  /**
   * Finds out whether a command makes the rows grow. It is `undefined` unless the database is over its quota.
   */
  readonly watchGrowth: Growth.Watch | undefined
}

/** Drops the connection's previous guards, and creates new ones for its current schema. */
export const create = (
  db: DatabaseSync,
  isOverQuota: boolean,
  probe: DeferredKeys.Probe,
  growth: Growth.Counter
): Guards => {
  Catalog.dropGuards(db)
  Catalog.guardRowids(db)
  // These triggers add each written row to its statement's checksum, and report it to live queries.
  Triggers.create(db)
  return {
    isOverQuota,
    checkVirtualRowids: Catalog.rowidCheck(db, "virtual"),
    hasDeferredViolation: DeferredKeys.makeCheck(db, probe),
    watchGrowth: isOverQuota ? Growth.watch(db, growth) : undefined
  }
}
