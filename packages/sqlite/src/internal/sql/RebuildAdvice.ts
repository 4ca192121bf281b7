/**
 * Words the refusal of `RebuildCheck`, which has found that a migration rebuilds a table without its
 * AUTOINCREMENT counter. The message has the statements that keep the counter, ready to be pasted.
 */
import type { Migration } from "@effect-raft/core/unstable"
import * as Catalog from "./Catalog.ts"
import * as Counters from "./Counters.ts"
import type { Loss } from "./CounterTrial.ts"
import * as SqlText from "./SqlText.ts"

/**
 * The suggested statements insert a row whose id is the old counter, and delete it again. That row has only
 * an id, so it may violate a constraint, and `OR IGNORE` then skips it. SQLite raises the counter all the
 * same, because it does so before it checks the constraints. `rebuild-check.test.ts` verifies that.
 */
export const describeLoss = ({ at, key, table }: Loss, pending: ReadonlyArray<Migration>): string => {
  const { newTable, oldTable } = findNames(table, pending.slice(at))
  const target = Catalog.quote(newTable)
  return (
    `it rebuilds the table ${table} without its AUTOINCREMENT counter, so a new row could get the id of a ` +
    "deleted one. To keep the counter, add this after the new table is created, and before its rows are copied: " +
    `INSERT OR IGNORE INTO ${target} (${key}) SELECT seq FROM sqlite_sequence WHERE name = ` +
    `'${oldTable.replaceAll("'", "''")}' COLLATE NOCASE; DELETE FROM ${target}; ` +
    "If a cluster has already applied the migration, or if the ids may repeat, leave its text unchanged, and " +
    "list it as { name, sql, runAsIs: true }"
  )
}

/**
 * The names that the two tables of a rebuild have while the rows are copied. A rebuild renames either the new
 * table at its end, or the old one at its start. If it does neither, the advice uses a typical name.
 */
const findNames = (
  table: string,
  migrations: ReadonlyArray<Migration>
): { readonly newTable: string; readonly oldTable: string } => {
  for (const { from, to } of migrations.flatMap(({ sql }) => SqlText.findRenamings(sql))) {
    if (Counters.foldCase(to) === table) return { newTable: from, oldTable: table }
    if (Counters.foldCase(from) === table) return { newTable: table, oldTable: to }
  }
  return { newTable: `new_${table}`, oldTable: table }
}
