/**
 * Tests `SqlBackup.toFile`, which turns a node's backup into an ordinary SQLite file. The backups are made by
 * hand, and the files are real.
 *
 * A SQL machine's part of a backup begins with the bytes of its sessions and its schedule. Then come a header
 * and the _image_, which is the SQLite file itself (see `CopyFormat`).
 */
import type * as Backup from "@effect-raft/core/Backup"
import { assert, describe, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as Fsyncs from "../../../../tests/support/Fsyncs.ts"
import * as CopyFormat from "../../src/internal/files/CopyFormat.ts"
import * as NodeTables from "../../src/internal/sql/NodeTables.ts"
import { scrubTable } from "../../src/internal/sql/ScrubTable.ts"
import * as SqlBackup from "../../src/SqlBackup.ts"
import { namesIn, schema, temporaryDirectory } from "../support/Files.ts"

const db = new DatabaseSync(":memory:")
db.exec(schema)
const image = db.serialize()

/** Stands for the sessions and the schedule, which the conversion skips. `section` states their lengths. */
const sessionsAndSchedule = Uint8Array.of(1, 2, 3)
const section = { name: "test/Shop", sessionBytes: 2, scheduleBytes: 1 }

/** The contents of a backup of the database with this image. */
const contentsOf = (databaseImage: Uint8Array) =>
  Bytes.concat([sessionsAndSchedule, ...CopyFormat.wrap(databaseImage)])

const validContents = contentsOf(image)

/**
 * A backup whose contents are `bytes`, and then `end`. They arrive in three chunks, of which the first ends
 * before the header, and the second within it.
 */
const backupOf = <E = never>(
  bytes: Uint8Array,
  end: Stream.Stream<never, E> = Stream.empty
): Backup.Backup<E> => ({
  header: { snapshot: { machines: [section] } } as unknown as Backup.BackupHeader,
  contents: Stream.concat(Stream.make(bytes.subarray(0, 2), bytes.subarray(2, 9), bytes.subarray(9)), end),
  digest: () => new Uint8Array()
})

/** `convert` writes a backup to `path`, which is "shop.db" in an empty directory. */
const setUp = Effect.map(temporaryDirectory, (directory) => {
  const path = NodePath.join(directory, "shop.db")
  const convert = <E>(backup: Backup.Backup<E>) =>
    Effect.provide(SqlBackup.toFile(backup, path), Digest.layerWebCrypto)
  return { directory, path, convert }
})

describe("SqlBackup.toFile", () => {
  it.effect("writes just the database, into a file that only its owner can read", () =>
    Effect.gen(function* () {
      const { convert, directory, path } = yield* setUp
      yield* convert(backupOf(validContents))
      assert.isTrue(NodeFs.readFileSync(path).equals(image))
      assert.deepStrictEqual(namesIn(directory), ["shop.db"])
      if (process.platform !== "win32") assert.strictEqual(NodeFs.statSync(path).mode & 0o777, 0o600)
    })
  )

  it.effect("fsyncs the file before it gets its final name, and then makes that name durable", () =>
    Effect.gen(function* () {
      const { convert, directory } = yield* setUp
      const disk = yield* Fsyncs.watch(directory)
      // The conversion drops the node's own tables, such as this one, so it changes the file after it has
      // written the image.
      using scrubbed = new DatabaseSync(":memory:")
      scrubbed.exec(`CREATE TABLE ${scrubTable} (id)`)
      yield* convert(backupOf(contentsOf(scrubbed.serialize())))
      // The history has what a power failure could have undone just before each fsync.
      const filesWithUnsyncedContents = disk.takeHistory().flatMap(({ written }) => written)
      assert.notInclude(filesWithUnsyncedContents, "shop.db")
      assert.deepStrictEqual(disk.unsynced(), Fsyncs.allDurable)
    })
  )

  // In a node's file, which has `auto_vacuum`, dropping a table moves the root page of the newest table into
  // the gap. So the order in which the tables were created decides which page is left behind.
  const keys = `${NodeTables.prefix}keys`
  const schedule = `${NodeTables.prefix}schedule`
  it.effect.each([
    { newest: keys, older: [scrubTable, schedule] },
    { newest: schedule, older: [keys, scrubTable] },
    { newest: scrubTable, older: [schedule, keys] }
  ])("leaves no row of the node's own tables in a free page, if $newest is the newest", ({ newest, older }) =>
    Effect.gen(function* () {
      const { convert, path } = yield* setUp
      using used = new DatabaseSync(":memory:")
      used.exec(`PRAGMA auto_vacuum = INCREMENTAL; ${schema}`)
      for (const table of [...older, newest])
        used.exec(`CREATE TABLE ${table} (value); INSERT INTO ${table} VALUES ('a secret')`)
      yield* convert(backupOf(contentsOf(used.serialize())))
      assert.isFalse(NodeFs.readFileSync(path).includes("a secret"))
    })
  )

  it.effect.each(["shop.db", "shop.db-wal"])("fails and changes nothing if %s already exists", (name) =>
    Effect.gen(function* () {
      const { convert, directory } = yield* setUp
      NodeFs.writeFileSync(NodePath.join(directory, name), "mine")
      assert.include(
        (yield* Effect.flip(convert(backupOf(validContents)))).message,
        `${name}: it already exists`
      )
      assert.strictEqual(NodeFs.readFileSync(NodePath.join(directory, name), "utf8"), "mine")
      assert.deepStrictEqual(namesIn(directory), [name])
    })
  )

  it.effect("fails and leaves no file if the backup is not from a SQL machine", () =>
    Effect.gen(function* () {
      const { convert, directory } = yield* setUp
      const { message } = yield* Effect.flip(convert(backupOf(new Uint8Array(100))))
      assert.match(message, /backup of test\/Shop cannot .* another kind of state machine/)
      assert.deepStrictEqual(namesIn(directory), [])
    })
  )

  it.effect("fails and leaves no file if the backup's stream fails after its last byte", () =>
    Effect.gen(function* () {
      const { convert, directory } = yield* setUp
      const failingBackup = backupOf(validContents, Stream.fail("cut off"))
      assert.strictEqual(yield* Effect.flip(convert(failingBackup)), "cut off")
      assert.deepStrictEqual(namesIn(directory), [])
    })
  )
})
