/**
 * A replicated state machine whose state is a SQLite database.
 */
export * as SqlMachine from "./SqlMachine.ts"
