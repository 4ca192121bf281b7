/**
 * Tests which writes _outdate_ a live query, so that it must run again (see `live/ReadTracker.ts`). If a
 * query searches an index for known values, its _keys_, only a write of a row with one of these keys should
 * outdate it. Any other query depends on the whole table. Temporary triggers report the keys of each written
 * row.
 *
 * The tests use in-memory databases without a node. `watch` runs a function as a live query, and returns a
 * function that tells whether it has been outdated since. `execute` and `apply` run a command.
 */
import { describe, expect, it, vi } from "@effect/vitest"
import { maxReportedRows, maxTopics } from "../../src/internal/live/ReadTracker.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import { apply, execute, watch } from "../support/Commands.ts"

/** In each table, row 1 belongs to team 1, and row 2 to team 2. `n` is a column that no index has. */
const schema = `
  CREATE TABLE teams (id INTEGER PRIMARY KEY, n);
  CREATE TABLE issues (id INTEGER PRIMARY KEY, team INT REFERENCES teams ON DELETE CASCADE, due INT, n);
  CREATE INDEX by_team ON issues (team, due);
  CREATE TABLE tags (id TEXT PRIMARY KEY, team INT, n) WITHOUT ROWID;
  CREATE INDEX tags_by_team ON tags (team);
  CREATE VIEW overdue AS SELECT * FROM issues WHERE due < 9;
  INSERT INTO teams (id) VALUES (1), (2);
  INSERT INTO issues VALUES (1, 1, 5, 0), (2, 2, 5, 0);
  INSERT INTO tags VALUES (1, 1, 0), (2, 2, 0)`

/** For the tests that write only to `n`, and so cannot disturb each other. */
const shared = inMemory([schema])

/** Makes a database of its own, with further migrations if given, and watches the issues of team 1. */
const watchTeam = (...scripts: ReadonlyArray<string>) => {
  const database = inMemory([schema, ...scripts])
  return { database, isOutdated: watch(database, () => database.all`SELECT * FROM issues WHERE team = ${1}`) }
}

describe("the keys of a query", () => {
  // Each query gets the value 1 for its placeholders.
  it.each([
    "SELECT * FROM teams WHERE id = ?",
    "SELECT * FROM issues WHERE team = ?1 ORDER BY n DESC LIMIT ?1 OFFSET ?1",
    "SELECT * FROM issues WHERE team = ?1 AND due BETWEEN ?1 AND ?1 + 9 ORDER BY due DESC",
    "SELECT * FROM issues WHERE team = ? AND due IN (4, 5)",
    "SELECT * FROM issues WHERE team IN (7, ?, 8)",
    "SELECT * FROM issues WHERE team = ? OR id = 7",
    "SELECT n, count(*) FROM overdue WHERE team = ? GROUP BY n",
    'select "id", "n" from "issues" where "team" = ?1 order by "due" desc limit ?1',
    "SELECT * FROM tags WHERE id = ?",
    "SELECT * FROM tags WHERE team = ?",
    "SELECT * FROM issues JOIN teams ON teams.id = issues.team JOIN tags USING (team) WHERE issues.team = ?",
    "SELECT * FROM teams LEFT JOIN issues ON team = teams.id WHERE teams.id = ?",
    "SELECT (SELECT json_group_array(n) FROM issues WHERE team = teams.id) FROM teams WHERE id = ?"
  ])("a query is outdated by a write to the rows of its team, and not to those of another: %s", (text) => {
    const isOutdated = watch(shared, () => shared.executeArrays(text, [1]))
    const updateRowsOfTeam = (team: number) => {
      for (const table of ["teams", "issues", "tags"])
        execute(shared, `UPDATE ${table} SET n = 1 WHERE id = ?`, team)
    }
    updateRowsOfTeam(2)
    expect(isOutdated()).toBe(false)
    updateRowsOfTeam(1)
    expect(isOutdated()).toBe(true)
  })

  // These read issue 2, but do not search for its key with a plain literal or a placeholder.
  it.each([
    "SELECT * FROM issues WHERE team BETWEEN 1 AND 3",
    "SELECT * FROM issues WHERE team = coalesce(2, 1)",
    "SELECT * FROM issues WHERE team IN (1, 1 + 1, 3)",
    "SELECT * FROM issues a, issues b WHERE a.id = 1 AND b.id = a.due - 3",
    "SELECT count(*) FROM issues"
  ])(
    "a query with a range, a computed key or no key is outdated by a row that it does not name: %s",
    (text) => {
      const isOutdated = watch(shared, () => shared.executeArrays(text))
      execute(shared, "UPDATE issues SET n = 1 WHERE id = 2")
      expect(isOutdated()).toBe(true)
    }
  )

  it.each([{ teams: [] }, { teams: [1] }, { teams: [7, 1] }, { teams: [7, 1, 8] }])(
    "a query for the teams in the array $teams is outdated only by a row of one of them",
    ({ teams }) => {
      const isOutdated = watch(shared, () => shared.all`SELECT * FROM issues WHERE team IN (${teams})`)
      // There is no issue 3. It is only there so that the write has an array of several values too.
      apply(shared, (sql) => sql.run`UPDATE issues SET n = 1 WHERE id IN (${[3, 2]})`)
      expect(isOutdated()).toBe(false)
      apply(shared, (sql) => sql.run`UPDATE issues SET n = 1 WHERE id IN (${[3, 1]})`)
      expect(isOutdated()).toBe(teams.some((team) => team === 1))
    }
  )

  it("a query depends only on its key if its table was renamed, and is spelled in varying case", () => {
    const database = inMemory([
      "CREATE TABLE t (a, b); CREATE INDEX i ON T (a); ALTER TABLE T RENAME TO Renamed; CREATE INDEX j ON RENAMED (b)"
    ])
    const queries = ["a", "b"].map((column) =>
      watch(database, () => database.execute(`SELECT 1 FROM renamed WHERE ${column} = 1`))
    )
    execute(database, "INSERT INTO renamed VALUES (?1, ?1)", 2)
    for (const isOutdated of queries) expect(isOutdated()).toBe(false)
    execute(database, "INSERT INTO renamed VALUES (?1, ?1)", 1)
    for (const isOutdated of queries) expect(isOutdated()).toBe(true)
  })

  // The first command after the database has gone over its quota makes it create all temporary triggers anew.
  it("a query still depends only on its key after the database has gone over its quota", () => {
    const { database, isOutdated } = watchTeam()
    // This command creates the triggers for a database that is below its quota.
    execute(database, "UPDATE issues SET n = 1 WHERE id = 2")
    const deleteOverQuota = (id: number) =>
      apply(database, (sql) => sql.run`DELETE FROM issues WHERE id = ${id}`, { overQuota: "Refuse" })
    deleteOverQuota(2)
    expect(isOutdated()).toBe(false)
    deleteOverQuota(1)
    expect(isOutdated()).toBe(true)
  })
})

describe("indirect writes", () => {
  it.each([
    { cause: "an update of its key", text: "UPDATE issues SET team = 2" },
    { cause: "a cascade", text: "DELETE FROM teams WHERE id = 1" },
    { cause: "a REPLACE", text: "REPLACE INTO issues VALUES (1, 2, 0, 0)" },
    {
      cause: "a delete whose trigger raises IGNORE",
      text: "DELETE FROM issues",
      trigger: "CREATE TRIGGER g AFTER DELETE ON issues BEGIN SELECT RAISE(IGNORE); END"
    },
    {
      cause: "a REPLACE in a trigger of another table",
      text: "DELETE FROM tags",
      trigger: "CREATE TRIGGER g AFTER DELETE ON TAGS BEGIN REPLACE INTO issues (id) VALUES (1); END"
    }
  ])("a query is outdated when it loses a row through $cause", ({ text, trigger = "" }) => {
    const { database, isOutdated } = watchTeam(trigger)
    execute(database, text)
    expect(isOutdated()).toBe(true)
  })

  // RAISE(FAIL) keeps what the statement has written, but ends it before the deleted team's key is reported.
  it("a query is outdated if its row is deleted by a statement whose cascade then fails", () => {
    const database = inMemory([
      schema,
      "CREATE TRIGGER g AFTER DELETE ON issues BEGIN SELECT RAISE(FAIL, 'no'); END"
    ])
    const read = () => database.all`SELECT * FROM teams WHERE id = 1`
    const isOutdated = watch(database, read)
    apply(database, (sql) => expect(() => sql.run`DELETE FROM teams WHERE id = 1`).toThrow("no"))
    expect([read(), isOutdated()]).toEqual([[], true])
  })

  it("a REPLACE that names the hidden rowid outdates the query of the row that it removes", () => {
    const database = inMemory(["CREATE TABLE t (a PRIMARY KEY); INSERT INTO t VALUES ('a')"])
    const isOutdated = watch(database, () => database.all`SELECT * FROM t WHERE a = 'a'`)
    // The row 'a' has the rowid 1, so only the second statement replaces it.
    execute(database, "REPLACE INTO t VALUES ('b')")
    expect(isOutdated()).toBe(false)
    execute(database, "REPLACE INTO t (rowid, a) VALUES (1, 'c')")
    expect(isOutdated()).toBe(true)
  })

  it("a write to a full-text table outdates a query that reads only an index of its content", () => {
    // FTS5 stores the rows of `f` in the table `f_content`, where the column `a` is called `c0`.
    const database = inMemory(["CREATE VIRTUAL TABLE f USING fts5 (a); CREATE INDEX i ON f_content (c0)"])
    const isOutdated = watch(database, () => database.all`SELECT c0 FROM f_content WHERE c0 = 'a'`)
    execute(database, "INSERT INTO f VALUES ('a')")
    expect(isOutdated()).toBe(true)
  })
})

describe("too many keys to track", () => {
  it("a command that writes more than maxReportedRows rows outdates queries for other keys too", () => {
    const { database, isOutdated } = watchTeam()
    const insertIssuesOfTeam2 = (count: number) =>
      execute(database, "INSERT INTO issues (team) SELECT 2 FROM json_each(?)", JSON.stringify(Array(count)))
    insertIssuesOfTeam2(maxReportedRows)
    expect(isOutdated()).toBe(false)
    insertIssuesOfTeam2(maxReportedRows + 1)
    expect(isOutdated()).toBe(true)
  })

  it("a query that searches for maxTopics keys depends on the whole table", () => {
    const isOutdated = watch(shared, () => {
      // No team has any of these ids.
      for (let id = 0; id < maxTopics; id++) shared.execute("SELECT * FROM teams WHERE id = ?", [-id])
    })
    execute(shared, "UPDATE teams SET n = 1")
    expect(isOutdated()).toBe(true)
  })
})

describe("the end of tracking", () => {
  it("a query whose tracking has ended is not told about a write", () => {
    const onChange = vi.fn<() => void>()
    const stopTracking = shared.tracker.track(() => shared.all`SELECT * FROM teams`, onChange)
    stopTracking()
    execute(shared, "UPDATE teams SET n = 1")
    expect(onChange).not.toHaveBeenCalled()
  })

  it("a query that has thrown is not told about a write to what it had read before", () => {
    const onChange = vi.fn<() => void>()
    const readAndThrow = () => [shared.all`SELECT * FROM teams`, shared.all`SELECT wrong`]
    expect(() => shared.tracker.track(readAndThrow, onChange)).toThrow("wrong")
    execute(shared, "UPDATE teams SET n = 1")
    expect(onChange).not.toHaveBeenCalled()
  })
})

// The result of `raft_on_row` depends on whether the node has subscribers, so it differs between nodes. The
// statement tries to pass for one of the node's triggers, whose names begin with `raft_key`.
it("a statement cannot call the SQL function with which the triggers report rows", () => {
  expect(() => shared.all`WITH raft_key AS (SELECT raft_on_row(0)) SELECT * FROM raft_key`).toThrow(
    "belong to the node"
  )
})
