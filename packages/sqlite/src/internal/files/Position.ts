/** The table in which each commit stores its position in the log. Copies and databases in memory need not have it. */
export const create =
  "CREATE TABLE IF NOT EXISTS raft_position (id INTEGER PRIMARY KEY, position BLOB NOT NULL)"
export const drop = "DROP TABLE IF EXISTS raft_position"
export const exists = "SELECT 1 FROM sqlite_schema WHERE name = 'raft_position'"
export const read = "SELECT position FROM raft_position"
export const write = "REPLACE INTO raft_position VALUES (1, ?)"
/** A write that changes nothing. */
export const rewrite = "REPLACE INTO raft_position SELECT * FROM raft_position"

/** The result of `read`. */
export const ofRow = (row: Readonly<Record<string, unknown>> | undefined): Uint8Array | undefined =>
  row?.["position"] instanceof Uint8Array ? row["position"] : undefined
