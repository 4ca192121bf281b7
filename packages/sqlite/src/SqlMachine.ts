/**
 * A replicated state machine whose state is a SQLite database.
 *
 * @since 0.1.0
 */
export type { Database } from "./internal/sql/Database.ts"
