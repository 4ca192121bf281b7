/** `effect-raft import --sqlite`. The import from a real etcd is tested in tests/interop. */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"
import { run } from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import { addressOf, expectDone, nodeAt, Notes } from "../support/Notes.ts"

scenario("an existing database is imported, and its first start names what the machine's schema lacks", () =>
  Effect.gen(function* () {
    const [place] = yield* Serving.nodeSpecs(1)
    const directory = yield* temporaryDirectory
    const [file, backup] = [NodePath.join(directory, "app.db"), NodePath.join(directory, "app.backup")]
    using db = new DatabaseSync(file)
    db.exec(`CREATE TABLE "notes" ("id" integer PRIMARY KEY NOT NULL, "text" varchar(80) NOT NULL);
      INSERT INTO notes VALUES (1, 'imported')`)
    for (const usage of [
      [],
      ["--sqlite", file],
      ["--sqlite", file, "--machine", "a"],
      ["--sqlite", file, "--machine", "a", "--from-etcd", "http://a"]
    ])
      expect((yield* run(["import", ...usage, backup])).code).toBe(2)
    const missing = yield* run([
      "import",
      "--sqlite",
      `${file}2`,
      "--machine",
      Notes.key,
      "--migrations",
      "1",
      backup
    ])
    expect([missing.code, missing.errorLines]).toEqual([1, [expect.stringContaining("no such file")]])
    yield* expectDone("import", "--sqlite", file, "--machine", Notes.key, "--migrations", "1", backup)
    expect(NodeFs.readdirSync(directory).toSorted()).toEqual(["app.backup", "app.db"])
    const member = ["--node-id", "n1", "--member", `n1=${addressOf(place!)}`]
    yield* expectDone("restore", backup, "--directory", place!.directory, ...member)

    const Other = SqlMachine.Service<Notes>()(Notes.key, {
      migrations: ["CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT); CREATE TABLE tags (name)"],
      commands: { Add: { apply: () => {} } }
    })
    const refused = Effect.flip(Effect.provide(Effect.void, nodeAt(place!, Other as never)))
    // The second start finds the database installed.
    for (const error of [yield* refused, yield* refused])
      expect(error).toMatchObject({
        _tag: "IncompatibleSchema",
        detail:
          'the column notes.text is "TEXT NOT NULL" in the database, but "TEXT" in the migrations; the table tags is only in the migrations'
      })
    const running = Effect.provide(nodeAt(place!))
    yield* running(Notes.use(({ Add }) => Add({ text: "after" })))
    expect(yield* running(Notes.use(({ All }) => All()))).toEqual(["imported", "after"])
  })
)
