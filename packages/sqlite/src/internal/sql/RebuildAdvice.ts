/**
 * Words the refusal of `RebuildCheck`, which has found that a migration rebuilds a table without its
 * AUTOINCREMENT counter.
 */

/**
 * A migration may not write `sqlite_sequence`. So these statements insert a row whose id is the old counter,
 * and delete it again. That row has only an id, so it may violate a constraint, and `OR IGNORE` then skips
 * it. SQLite raises the counter all the same, because it does so before it checks the constraints.
 *
 * The author fills in the names, because a rebuild may rename its tables in any order. A wrong name loses no
 * data: the INSERT skips a table that has rows, and the trigger deletes only the row that was just inserted.
 */
const keepCounter = `
  CREATE TRIGGER discard_counter_row AFTER INSERT ON "<new>"
    BEGIN DELETE FROM "<new>" WHERE _rowid_ = NEW._rowid_; END;
  INSERT OR IGNORE INTO "<new>" (_rowid_)
    SELECT seq FROM sqlite_sequence
    WHERE name = '<old>' COLLATE NOCASE AND NOT EXISTS (SELECT 1 FROM "<new>");
  DROP TRIGGER discard_counter_row;
`

export const describeLoss = (table: string): string =>
  [
    `it rebuilds the table ${table} without its AUTOINCREMENT counter, so a new row could get the id of a deleted one.`,
    "To keep the counter, add these statements right after the new table is created.",
    "Replace <new> and <old> with the names that the two tables have at that point.",
    keepCounter,
    "If a cluster has already applied the migration, or if the ids may repeat, leave its text unchanged, and " +
      "list it as { name, sql, runAsIs: true }"
  ].join("\n")
