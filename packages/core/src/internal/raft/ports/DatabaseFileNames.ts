/**
 * Whether a file in a node's directory belongs to the database of a SQL state machine, judging by its name.
 * Any other file that is not the store's own may be an operator's, and must never be deleted. The names are:
 *
 * - `state.N.db`: the database. N is its _generation_, which starts at 0 and increases when a snapshot is
 *   installed.
 * - `state.export-N` and `state.install-N`: temporary copies of the database, numbered from 1.
 * - Any of these followed by `-wal`, `-shm` or `-journal`: the files that SQLite keeps beside a database.
 *
 * @since 0.1.0
 * @category predicates
 */
export const isDatabaseFile = (name: string): boolean =>
  /^state\.((0|[1-9]\d*)\.db|(export|install)-[1-9]\d*)(-wal|-shm|-journal)?$/.test(name)
