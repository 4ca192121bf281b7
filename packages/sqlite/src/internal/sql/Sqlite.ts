/** Loads `node:sqlite` on first use, so that a remote client can import a state machine in any runtime. */
import type * as NodeSqlite from "node:sqlite"

/** Throws if this runtime is unsuitable. Import only types from `node:sqlite`. */
export const load = (): typeof NodeSqlite => process.getBuiltinModule("node:sqlite")
