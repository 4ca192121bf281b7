/**
 * Checks the database in a node's directory.
 */
export * as SqlAdmin from "./SqlAdmin.ts"

/**
 * Turns the backup of a `SqlMachine` into a plain SQLite file.
 */
export * as SqlBackup from "./SqlBackup.ts"

/**
 * A replicated state machine whose state is a SQLite database.
 */
export * as SqlMachine from "./SqlMachine.ts"
