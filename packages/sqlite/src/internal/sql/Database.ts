/** The one connection that commands and queries use. Its transaction stays open over many commands. */
import type { DatabaseSync } from "node:sqlite"
import type { ApplyMeta } from "@effect-raft/core/StateMachine"

/** Tables whose names begin like this belong to the node: handlers cannot use them, and the digest skips them. */
export const reservedPrefix = "raft_"

export class Database {
  /** For the node's own statements, which are not checked. */
  db!: DatabaseSync

  constructor(db: DatabaseSync) {
    this.use(db)
  }

  /** Continues with another connection. The caller closes the previous one. */
  use(db: DatabaseSync): void {
    this.db = db
  }

  /** Runs a script in the open transaction. Throws if it fails or is refused. */
  migrate(script: string, _meta?: Pick<ApplyMeta, "index" | "timestampMillis">): void {
    this.begin()
    this.db.exec(script)
  }

  begin(): void {
    if (!this.db.isTransaction) this.db.exec("BEGIN IMMEDIATE")
  }

  commit(): void {
    if (this.db.isTransaction) this.db.exec("COMMIT")
  }
}
