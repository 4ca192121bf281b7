/**
 * Tests migrations whose files SQLite would misread, because of their encoding or their line ends. They are
 * refused while they are pending, and keep their hashes if an earlier build has applied them. The nodes run
 * in this process, with real files.
 */
import { RaftNode } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import { execFileSync } from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import * as FileCluster from "../support/FileCluster.ts"

const changelog = NodeFs.readFileSync(NodePath.join(import.meta.dirname, "../../CHANGELOG.md"), "utf8")
const replaceInvalidBytes = /node -e "(.*)"/.exec(changelog)![1]!
const repair = /`(UPDATE cities .*)`/.exec(changelog)![1]!

const script = "CREATE TABLE cities (name TEXT); INSERT INTO cities VALUES ('Zürich');"

type Migrations = ReadonlyArray<
  string | { readonly name: string; readonly sql: string; readonly runAsIs?: boolean }
>

const define = (migrations: Migrations) =>
  class Cities extends SqlMachine.Service<Cities>()("test/Cities", {
    migrations,
    queries: {
      Name: {
        success: Schema.String,
        read: (sql) => sql.get<{ name: string }>`SELECT name FROM cities`!.name
      }
    }
  }) {}

it.live(
  "an applied migration keeps its hash if its invalid bytes are replaced, but not if it is converted",
  () =>
    Effect.gen(function* () {
      const cluster = yield* FileCluster.make(["n1"])
      const folder = yield* temporaryDirectory
      const file = NodePath.join(folder, "1_cities.sql")
      const startAndRead = Effect.fnUntraced(function* (migrations: Migrations) {
        const Cities = define(migrations)
        return yield* Context.get(yield* cluster.start("n1", Cities), Cities).Name()
      })

      // This is how the earlier build read the file.
      const savedOnWindows = Buffer.from(script, "latin1")
      const asApplied = [{ name: "1_cities", sql: new TextDecoder().decode(savedOnWindows) }]
      assert.strictEqual(yield* startAndRead(asApplied), "Z\uFFFDrich")

      NodeFs.writeFileSync(file, script)
      assert.propertyVal(
        yield* Effect.flip(startAndRead(SqlMachine.readMigrations(folder))),
        "_tag",
        "MigrationChanged"
      )

      NodeFs.writeFileSync(file, savedOnWindows)
      execFileSync(process.execPath, ["-e", replaceInvalidBytes, file])
      NodeFs.writeFileSync(NodePath.join(folder, "2_repair.sql"), repair)
      assert.strictEqual(yield* startAndRead(SqlMachine.readMigrations(folder)), "Zürich")
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)

const quiet = Effect.provideService(References.MinimumLogLevel, "None")

/** Reads a folder whose only migration has this content. */
const readFile = Effect.fnUntraced(function* (content: string | Uint8Array) {
  const folder = yield* temporaryDirectory
  NodeFs.writeFileSync(NodePath.join(folder, "rename.sql"), content)
  return SqlMachine.readMigrations(folder)
})

/** Starts nodes with `script` and then the given migrations. */
const makeCluster = Effect.map(FileCluster.make(["n1"]), ({ leader, start }) => ({
  leader,
  start,
  /** Returns the city's name. */
  read: Effect.fnUntraced(function* (migrations: Migrations) {
    const Cities = define([script, ...migrations])
    return yield* Context.get(yield* start("n1", Cities), Cities).Name()
  }),
  /** Returns the message with which the node refuses to start, or stops. */
  refusal: (migrations: Migrations) =>
    start("n1", define([script, ...migrations])).pipe(
      Effect.flatMap((context) => Context.get(context, RaftNode.RaftNode).failure),
      Effect.flip,
      Effect.map(({ message }) => message)
    )
}))

const rename = "UPDATE cities SET name = 'Bern';\n-- Then\nUPDATE cities SET name = 'Basel';\n"
const renameWithCr = rename.replaceAll("\n", "\r")

it.live.each([
  ["carriage returns", renameWithCr, "carriage return"],
  ["carriage returns after a directive", `-- migrate:up\r${renameWithCr}`, "carriage return"],
  ["a NUL after a statement", rename.replace(";", ";\0"), "NUL"],
  ["a NUL in a comment", `${rename}-- \0`, "NUL"],
  ["UTF-16 without a byte order mark", Buffer.from(`\n${rename}`, "utf16le"), "UTF-16"]
] as const)("a pending migration is refused, and runs once it is saved properly: %j", ([, content, cause]) =>
  Effect.gen(function* () {
    const { read, refusal } = yield* makeCluster
    yield* read([])
    assert.match(yield* refusal(yield* readFile(content)), new RegExp(`migration 2 \\(rename\\).*${cause}`))
    assert.strictEqual(yield* read(yield* readFile(rename)), "Basel")
  }).pipe(quiet)
)

it.live("a migration in a string is refused too, and is named if a later one fails because of it", () =>
  Effect.gen(function* () {
    const { refusal } = yield* makeCluster
    const hidden = "-- Rivers\rCREATE TABLE rivers (name TEXT)"
    assert.match(yield* refusal([hidden]), /migration 2.*carriage return/)
    assert.match(
      yield* refusal([hidden, "DELETE FROM rivers"]),
      /no such table.*migration 2.*carriage return/
    )
  }).pipe(quiet)
)

it.live("carriage returns that hide nothing are accepted", () =>
  Effect.gen(function* () {
    const { read } = yield* makeCluster
    assert.strictEqual(yield* read(["-- One\r\nUPDATE cities\rSET name = '--\rx'; -- Two\r"]), "--\rx")
  }).pipe(quiet)
)

it.live("an applied migration with carriage returns keeps its meaning, even on a node that joins", () =>
  Effect.gen(function* () {
    const { leader, read, start } = yield* makeCluster
    const migrations = yield* readFile(renameWithCr)
    // With `runAsIs`, the migration enters the log as it did in earlier builds.
    assert.strictEqual(yield* read(migrations.map((each) => ({ ...each, runAsIs: true }))), "Bern")

    assert.strictEqual(yield* read(migrations), "Bern")
    const withLater = [...migrations, "UPDATE cities SET name = name || '!'"]
    assert.strictEqual(yield* read(withLater), "Bern!")

    // For a node with an empty directory, all migrations seem to be pending until it has caught up.
    const Cities = define([script, ...withLater])
    yield* start("n1", Cities, { join: true })
    const n2 = yield* start("n2", Cities)
    yield* (yield* leader).changeMembership({ _tag: "AddLearner", nodeId: "n2", address: "n2" })
    assert.strictEqual(yield* Context.get(n2, Cities).Name(), "Bern!")
  }).pipe(quiet)
)
