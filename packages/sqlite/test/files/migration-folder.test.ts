/**
 * `SqlMachine.readMigrations` reads the folders of drizzle-kit, golang-migrate, dbmate, goose and Diesel.
 * Each test writes a real folder.
 *
 * An _up_ script or part makes a change, and a _down_ one undoes it. A _directive_ is a comment that marks
 * such a part. Running a down script as a migration would destroy data, so whatever looks like the convention
 * of an unknown tool is refused. In the scripts here, `A` and `B` stand for SQL that must run, and `X` for
 * SQL that must not.
 */
import * as fs from "node:fs"
import { tmpdir } from "node:os"
import * as path from "node:path"
import { pathToFileURL } from "node:url"
import { expect, it, onTestFinished } from "vitest"
import * as SqlMachine from "../../src/SqlMachine.ts"

/** The contents of each file, by its path within the folder. */
type Files = Readonly<Record<string, string | Uint8Array>>

/** Writes the files into a new folder, and reads its migrations. With no files, there is no folder. */
const read = (files: Files) => {
  // The space in the name is escaped in the URL, and must be decoded again.
  const root = fs.mkdtempSync(path.join(tmpdir(), "migration folder-"))
  onTestFinished(() => fs.rmSync(root, { recursive: true }))
  const folder = path.join(root, "migrations")
  for (const [name, text] of Object.entries(files)) {
    fs.mkdirSync(path.dirname(path.join(folder, name)), { recursive: true })
    fs.writeFileSync(path.join(folder, name), text)
  }
  return SqlMachine.readMigrations(pathToFileURL(folder))
}

/** drizzle-kit's _journal_: the file that lists the names of the scripts, in order. */
const journal = (...tags: ReadonlyArray<string>) => ({
  "meta/_journal.json": JSON.stringify({ dialect: "sqlite", entries: tags.map((tag, idx) => ({ idx, tag })) })
})

it("scripts are read in the order of drizzle-kit's journal", () =>
  expect(read({ ...journal("b", "a"), "a.sql": "A", "b.sql": "B", "migrations.js": "" })).toEqual([
    { name: "b", sql: "B" },
    { name: "a", sql: "A" }
  ]))

// Hidden files, such as those that macOS adds to an archive, are ignored.
it.each([".sql", "/migration.sql"])(
  "without a journal, NAME%s is ordered by the number in its name",
  (suffix) =>
    expect(read({ [`10_a${suffix}`]: "A", [`9_b${suffix}`]: "B", "._9_b.sql": "" })).toEqual([
      { name: "9_b", sql: "B" },
      { name: "10_a", sql: "A" }
    ])
)

it.each<readonly [string, Files]>([
  [
    "golang-migrate",
    // A down script belongs to the up script with its number, even if the rest of their names differ.
    { "9_a.up.sql": "A;", "9_a.down.sql": "X;", "10_b.up.sql": "B;", "10_typo.down.sql": "X;" }
  ],
  [
    "dbmate",
    {
      "9_a.sql": "-- A comment\n-- migrate:up\nA;\n-- migrate:down\nX;",
      "10_b.sql": "--migrate:up transaction:false\r\nB;\r\n-- migrate:down transaction:false\r\nX;"
    }
  ],
  [
    "goose",
    {
      "9_a.sql": "-- +goose NO TRANSACTION\n-- +goose Up\nA;",
      "10_b.sql": "-- +goose up\n-- +goose StatementBegin\nB;\n-- +goose StatementEnd\n-- +goose down\nX;",
      "embed.go": ""
    }
  ]
])("in a folder of %s, only the up scripts or parts are read", (_, files) =>
  expect(read(files)).toEqual([
    { name: "9_a", sql: "A;" },
    { name: "10_b", sql: "B;" }
  ])
)

it("the up scripts of Diesel are read in its order, which ignores dashes", () => {
  const names = ["20170101000000_a", "2018-01-14-171611_b", "2018-03-13_c"]
  const files = names.flatMap((name) => [
    [`${name}/up.sql`, "A"] as const,
    [`${name}/down.sql`, "X"] as const
  ])
  expect(read(Object.fromEntries(files))).toEqual(names.map((name) => ({ name, sql: "A" })))
})

it("a script is accepted if 'down' is an ordinary word in its name or in a comment", () => {
  const sql = "-- Down payments get a table\nA"
  expect(read({ "1_add_down_payments.sql": sql })).toMatchObject([{ sql }])
  expect(read({ ...journal("1_thumbs_down"), "1_thumbs_down.sql": sql })).toMatchObject([{ sql }])
})

it.each(["1_a_down", "1-a-down", "1.undo.a", "1_a.rollback", "U1__a", "R__views", "down"])(
  "%s.sql is refused, because it looks like an unknown tool's down script or repeatable script",
  (name) => expect(() => read({ [`${name}.sql`]: "X" })).toThrow(`${name}.sql looks like`)
)

/** The names of a migration, and of the script that undoes it. */
const pairs = [
  ["002_cents", "002_rollback_cents"],
  ["002_cents", "002_cents_reverse"],
  ["002_up_cents", "002_down_cents"],
  ["002_cents.forward", "002_cents.backward"],
  ["002_multiply", "002_undoPrices"],
  ["002_2fa", "002_REVERT_2fa"],
  ["002_down_payments", "002_undo_down_payments"],
  ["V1.2__cents", "V1.2__downgrade_cents"],
  ["20240105_add_cents", "20240105_rollback_cents"],
  ["cents", "rollback_cents"]
] as const

it.each(pairs)("beside %s.sql, %s.sql is refused", (up, down) =>
  expect(() => read({ [`${up}.sql`]: "A", [`${down}.sql`]: "X" })).toThrow(
    `${down}.sql looks like a down script`
  )
)

it("a down script is also refused if each script has a folder", () =>
  expect(() => read({ "2_cents/migration.sql": "A", "2_undo_cents/migration.sql": "X" })).toThrow(
    "rename it to 2_undo_cents.up.sql"
  ))

// A cluster knows its applied migrations by their texts and their order, so the advice must change neither.
it.each([
  [["002_cents", "002_rollback_cents", "003_tax"], "002_rollback_cents"],
  [["002_down_cents", "002_up_cents", "003_tax"], "002_down_cents"]
])("the advice for an applied down script keeps the order %j", (names, down) => {
  const toFiles = (downFile: string) =>
    Object.fromEntries(names.map((name) => [name === down ? downFile : `${name}.sql`, name]))
  expect(() => read(toFiles(`${down}.sql`))).toThrow(
    `already applied it, keep its text, and rename it to ${down}.up.sql`
  )
  expect(read(toFiles(`${down}.up.sql`))).toEqual(names.map((name) => ({ name, sql: name })))
})

it.each([
  ["20240105_add_orders", "20240105_add_users"],
  ["20240105_add_users", "20240105_down_payments"],
  ["2024-01-05_add_users", "2024-01-05_reverse_index"],
  ["20240105_01_cents", "20240105_02_revert_cents"],
  ["001_downloads", "001_markdown"],
  ["002_cents", "003_revert_cents"],
  ["add_users", "undo_history"]
])("%s.sql and %s.sql are both migrations", (first, second) =>
  expect(read({ [`${first}.sql`]: "A", [`${second}.sql`]: "B" }).map(({ sql }) => sql)).toEqual(["A", "B"])
)

it.each([
  "-- +migrate Down",
  "-- Down",
  "-- Down Migration",
  "-- ==== ROLLBACK ====",
  "-- //@UNDO",
  "-- !Downs",
  "---- create above / drop below ----",
  "-- +goose ENVSUB ON",
  "-- migrate: down",
  "-- migrate down",
  "-- goose Down",
  "-- + goose Down",
  "-- down.sql --",
  "/* Down */",
  "-- migrate:dwon"
])("the unknown directive %s is refused", (line) =>
  expect(() => read({ "1.sql": `A;\n${line}\nX;` })).toThrow(`1.sql has the unknown directive "${line}"`)
)

// Otherwise a checkout on Windows would make an applied migration look as if it had been edited.
it("a byte order mark and Windows line ends do not change a script", () =>
  expect(read({ "a.sql": "\uFEFFA;\r\nB" })).toEqual(read({ "a.sql": "A;\nB" })))

const insert = "INSERT INTO cities VALUES ('Zürich');"

it.each([
  ["Windows-1252", Buffer.from(insert, "latin1")],
  ["UTF-16", Buffer.from(`\uFEFF${insert}`, "utf16le")]
])("a script in %s is refused by its name", (_, bytes) =>
  expect(() => read({ "1_cities.sql": bytes })).toThrow("1_cities.sql is not UTF-8")
)

it.each<readonly [string, Files]>([
  ["is a bundle, copy the folder", {}],
  ["2_b.down.sql has no up script", { "1_a.up.sql": "", "2_b.down.sql": "" }],
  ["1_a/up.sql is missing", { "1_a/down.sql": "" }],
  ["2_b.go looks like a migration written in code", { "1_a.sql": "", "2_b.go": "" }],
  ["schema.sql has no number", { "1_a.up.sql": "", "schema.sql": "" }],
  ["1.sql has SQL before", { "1.sql": "A;\n-- +goose Up\nB;" }],
  ["1.sql has no up part", { "1.sql": "-- migrate:down\nX;" }],
  ["it has no NAME.sql", { "README.md": "" }],
  ["b.sql is missing", { ...journal("a", "b"), "a.sql": "" }],
  ["1_a/migration.sql is missing", { "1_a/snapshot.json": "" }],
  ["b.sql is not in meta/_journal.json", { ...journal("a"), "a.sql": "", "b.sql": "" }],
  ["meta/_journal.json is invalid", { "meta/_journal.json": "{" }]
])("an invalid folder is refused with a message that says: %s", (message, files) =>
  expect(() => read(files)).toThrow(message)
)
