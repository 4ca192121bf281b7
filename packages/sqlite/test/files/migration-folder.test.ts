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

it("a checkout on Windows has the same scripts", () =>
  expect(read({ "a.sql": "\uFEFFA;\r\nB" })).toEqual(read({ "a.sql": "A;\nB" })))

it.each<readonly [string, Files]>([
  ["is a bundle, copy the folder", {}],
  ["it has no NAME.sql", { "README.md": "" }],
  ["b.sql is missing", { ...journal("a", "b"), "a.sql": "" }],
  ["1_a/migration.sql is missing", { "1_a/snapshot.json": "" }],
  ["b.sql is not in meta/_journal.json", { ...journal("a"), "a.sql": "", "b.sql": "" }],
  ["meta/_journal.json is invalid", { "meta/_journal.json": "{" }]
])("a wrong folder is explained: %s", (message, files) => expect(() => read(files)).toThrow(message))
