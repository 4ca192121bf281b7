/** Which writes run a live query again. */
import { expect, it } from "@effect/vitest"
import { includesSlow, scaled } from "../../../../tools/vitest/Scale.ts"
import { maxReportedRows, maxTopics } from "../../src/internal/live/ReadTracker.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import { apply, execute, watch } from "../support/Commands.ts"
import * as KeyRuns from "../support/KeyRuns.ts"

if (includesSlow)
  it("with random schemas, queries and writes, no answer is stale, and subscribers do not change the digest", () => {
    const runs = scaled(24, 4)
    const { changed, spared } = KeyRuns.runSeeds(runs)
    expect(changed).toBeGreaterThan(20 * runs)
    expect(spared).toBeGreaterThan(20 * runs)
  })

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

const shared = inMemory([schema])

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
])("only a row with its key outdates %s", (text) => {
  const isOutdated = watch(shared, () => shared.executeArrays(text, [1]))
  for (const id of [2, 1]) {
    for (const table of ["teams", "issues", "tags"])
      execute(shared, `UPDATE ${table} SET n = 1 WHERE id = ?`, id)
    expect(isOutdated()).toBe(id === 1)
  }
})

it.each([
  "SELECT * FROM issues WHERE team BETWEEN 1 AND 3",
  "SELECT * FROM issues WHERE team = coalesce(2, 1)",
  "SELECT * FROM issues WHERE team IN (1, 1 + 1, 3)",
  "SELECT * FROM issues a, issues b WHERE a.id = 1 AND b.id = a.due - 3",
  "SELECT count(*) FROM issues"
])("a row with another key outdates %s", (text) => {
  const isOutdated = watch(shared, () => shared.executeArrays(text))
  execute(shared, "UPDATE issues SET n = 1 WHERE id = 2")
  expect(isOutdated()).toBe(true)
})

it.each([[[]], [[1]], [[7, 1]], [[7, 1, 8]]])(
  "only a row with a key of the array %j outdates its query",
  (teams) => {
    const isOutdated = watch(shared, () => shared.all`SELECT * FROM issues WHERE team IN (${teams})`)
    apply(shared, (sql) => sql.run`UPDATE issues SET n = 1 WHERE id IN (${[3, 2]})`)
    expect(isOutdated()).toBe(false)
    apply(shared, (sql) => sql.run`UPDATE issues SET n = 1 WHERE id IN (${[3, 1]})`)
    expect(isOutdated()).toBe(teams.length > 0)
  }
)

const watchTeam = (...scripts: ReadonlyArray<string>) => {
  const database = inMemory([schema, ...scripts])
  return { database, isOutdated: watch(database, () => database.all`SELECT * FROM issues WHERE team = ${1}`) }
}

it.each([
  ["UPDATE issues SET team = 2", ""],
  ["DELETE FROM teams WHERE id = 1", ""],
  ["REPLACE INTO issues VALUES (1, 2, 0, 0)", ""],
  ["DELETE FROM issues", "CREATE TRIGGER g AFTER DELETE ON issues BEGIN SELECT RAISE(IGNORE); END"],
  ["DELETE FROM tags", "CREATE TRIGGER g AFTER DELETE ON TAGS BEGIN REPLACE INTO issues (id) VALUES (1); END"]
])("a query is outdated when it loses a row by %s %s", (text, trigger) => {
  const { database, isOutdated } = watchTeam(trigger)
  execute(database, text)
  expect(isOutdated()).toBe(true)
})

it("a row that is deleted before its cascade fails outdates its query", () => {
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
  execute(database, "REPLACE INTO t VALUES ('b')")
  expect(isOutdated()).toBe(false)
  execute(database, "REPLACE INTO t (rowid, a) VALUES (1, 'c')")
  expect(isOutdated()).toBe(true)
})

it("a write to a full-text table outdates a query that reads only an index of its content", () => {
  const database = inMemory(["CREATE VIRTUAL TABLE f USING fts5 (a); CREATE INDEX i ON f_content (c0)"])
  const isOutdated = watch(database, () => database.all`SELECT c0 FROM f_content WHERE c0 = 'a'`)
  execute(database, "INSERT INTO f VALUES ('a')")
  expect(isOutdated()).toBe(true)
})

it("a query follows its key in a renamed table whose index has spelled it otherwise", () => {
  const database = inMemory([
    "CREATE TABLE t (a, b); CREATE INDEX i ON T (a); ALTER TABLE T RENAME TO Renamed; CREATE INDEX j ON RENAMED (b)"
  ])
  const queries = ["a", "b"].map((column) =>
    watch(database, () => database.execute(`SELECT 1 FROM renamed WHERE ${column} = 1`))
  )
  for (const key of [2, 1]) {
    execute(database, "INSERT INTO renamed VALUES (?1, ?1)", key)
    for (const isOutdated of queries) expect(isOutdated()).toBe(key === 1)
  }
})

it("a query follows its key after the quota's alarm has replaced the triggers", () => {
  const { database, isOutdated } = watchTeam()
  execute(database, "UPDATE issues SET n = 1 WHERE id = 2")
  for (const id of [2, 1]) {
    apply(database, (sql) => sql.run`DELETE FROM issues WHERE id = ${id}`, { overQuota: "Refuse" })
    expect(isOutdated()).toBe(id === 1)
  }
})

it("a command with too many rows counts as a write of the whole table", () => {
  const { database, isOutdated } = watchTeam()
  for (const rows of [maxReportedRows, maxReportedRows + 1]) {
    execute(database, "INSERT INTO issues (team) SELECT 2 FROM json_each(?)", JSON.stringify(Array(rows)))
    expect(isOutdated()).toBe(rows > maxReportedRows)
  }
})

it("a query with too many keys depends on the whole table", () => {
  const isOutdated = watch(shared, () => {
    for (let id = 0; id < maxTopics; id++) shared.execute("SELECT * FROM teams WHERE id = ?", [-id])
  })
  execute(shared, "UPDATE teams SET n = 1")
  expect(isOutdated()).toBe(true)
})

it("a query that has ended or thrown is told nothing", () => {
  let calls = 0
  const read = () => shared.all`SELECT * FROM teams`
  shared.tracker.track(read, () => calls++)()
  expect(() =>
    shared.tracker.track(
      () => [read(), shared.all`SELECT wrong`],
      () => calls++
    )
  ).toThrow("wrong")
  execute(shared, "UPDATE teams SET n = 1")
  expect(calls).toBe(0)
})

it("a statement cannot find out whether its node has subscribers", () => {
  expect(() => shared.all`WITH raft_key AS (SELECT raft_on_row(0)) SELECT * FROM raft_key`).toThrow(
    "belong to the node"
  )
})
