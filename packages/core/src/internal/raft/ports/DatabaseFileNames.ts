/**
 * Whether a SQL machine gives a file in a node's directory this name: a generation of its database, a
 * temporary copy, or one of SQLite's files beside those. Any other file may be an operator's, and must never
 * be deleted.
 *
 * @since 0.1.0
 * @category predicates
 */
export const isDatabaseFile = (name: string): boolean =>
  /^state\.((0|[1-9]\d*)\.db|(export|install)-[1-9]\d*)(-wal|-shm|-journal)?$/.test(name)
