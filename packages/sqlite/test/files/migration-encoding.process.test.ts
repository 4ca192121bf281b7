/**
 * Tests the upgrade step in the changelog for a migration that was saved as Windows-1252, and that an earlier
 * build has applied with U+FFFD in place of its accents. The node runs in this process, with real files.
 */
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

type Migrations = ReturnType<typeof SqlMachine.readMigrations>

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
