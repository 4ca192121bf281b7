import * as fs from "node:fs"
import { tmpdir } from "node:os"
import * as path from "node:path"
import { pathToFileURL } from "node:url"
import { expect, it, onTestFinished } from "vitest"
import * as SqlMachine from "../../src/SqlMachine.ts"

type Files = Readonly<Record<string, string>>

const read = (files: Files) => {
  const root = fs.mkdtempSync(path.join(tmpdir(), "migration folder-"))
  onTestFinished(() => fs.rmSync(root, { recursive: true }))
  const folder = path.join(root, "migrations")
  for (const [name, text] of Object.entries(files)) {
    fs.mkdirSync(path.dirname(path.join(folder, name)), { recursive: true })
    fs.writeFileSync(path.join(folder, name), text)
  }
  return SqlMachine.readMigrations(pathToFileURL(folder))
}

const journal = (...tags: ReadonlyArray<string>) => ({
  "meta/_journal.json": JSON.stringify({ dialect: "sqlite", entries: tags.map((tag, idx) => ({ idx, tag })) })
})

it("a journal decides the order", () =>
  expect(read({ ...journal("b", "a"), "a.sql": "A", "b.sql": "B", "migrations.js": "" })).toEqual([
    { name: "b", sql: "B" },
    { name: "a", sql: "A" }
  ]))

it.each([".sql", "/migration.sql"])("without a journal, NAME%s is ordered by the number in its name", (end) =>
  expect(read({ [`10_a${end}`]: "A", [`9_b${end}`]: "B", "._9_b.sql": "" })).toEqual([
    { name: "9_b", sql: "B" },
    { name: "10_a", sql: "A" }
  ])
)

it.each<readonly [string, Files]>([
  [
    "golang-migrate",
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
])("only the up parts of %s are read", (_, files) =>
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

it("names and comments may contain the word down", () => {
  const sql = "-- Down payments get a table\nA"
  expect(read({ "1_add_down_payments.sql": sql })).toMatchObject([{ sql }])
  expect(read({ ...journal("1_thumbs_down"), "1_thumbs_down.sql": sql })).toMatchObject([{ sql }])
})

it.each(["1_a_down", "1-a-down", "1.undo.a", "1_a.rollback", "U1__a", "R__views", "down"])(
  "the script %s.sql of an unknown tool is refused",
  (name) => expect(() => read({ [`${name}.sql`]: "X" })).toThrow(`${name}.sql looks like`)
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

it("a checkout on Windows has the same scripts", () =>
  expect(read({ "a.sql": "\uFEFFA;\r\nB" })).toEqual(read({ "a.sql": "A;\nB" })))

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
])("a wrong folder is explained: %s", (message, files) => expect(() => read(files)).toThrow(message))
