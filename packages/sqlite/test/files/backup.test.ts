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
const sessions = Uint8Array.of(1, 2, 3)
const section = { name: "test/Shop", sessionBytes: 2, scheduleBytes: 1 }
const snapshot = Bytes.concat([sessions, ...CopyFormat.wrap(image)])

/** The chunks end within the sessions, the header and the image. */
const backupOf = <E = never>(
  bytes: Uint8Array,
  end: Stream.Stream<never, E> = Stream.empty
): Backup.Backup<E> => ({
  header: { snapshot: { machines: [section] } } as unknown as Backup.BackupHeader,
  contents: Stream.concat(Stream.make(bytes.subarray(0, 2), bytes.subarray(2, 9), bytes.subarray(9)), end),
  digest: () => new Uint8Array()
})

const setUp = Effect.map(temporaryDirectory, (directory) => {
  const path = NodePath.join(directory, "shop.db")
  const convert = <E>(backup: Backup.Backup<E>) =>
    Effect.provide(SqlBackup.toFile(backup, path), Digest.layerWebCrypto)
  return { directory, path, convert }
})

describe("SqlBackup.toFile", () => {
  it.effect("writes the database without the sessions, for its owner only", () =>
    Effect.gen(function* () {
      const { convert, directory, path } = yield* setUp
      yield* convert(backupOf(snapshot))
      assert.isTrue(NodeFs.readFileSync(path).equals(image))
      assert.deepStrictEqual(namesIn(directory), ["shop.db"])
      if (process.platform !== "win32") assert.strictEqual(NodeFs.statSync(path).mode & 0o777, 0o600)
    })
  )

  it.effect("makes the file durable, and then its name", () =>
    Effect.gen(function* () {
      const { convert, directory } = yield* setUp
      const disk = yield* Fsyncs.watch(directory)
      // The conversion drops this table, so it changes the file after it has written the image.
      using scrubbed = new DatabaseSync(":memory:")
      scrubbed.exec(`CREATE TABLE ${scrubTable} (id)`)
      yield* convert(backupOf(Bytes.concat([sessions, ...CopyFormat.wrap(scrubbed.serialize())])))
      assert.notInclude(
        disk.takeHistory().flatMap(({ written }) => written),
        "shop.db"
      )
      assert.deepStrictEqual(disk.unsynced(), Fsyncs.nothing)
    })
  )

  // In a node's file, which has `auto_vacuum`, dropping a table moves the root page of the newest table into
  // the gap. So the order in which the tables were created decides which page is left behind.
  const [keys, schedule] = [`${NodeTables.prefix}keys`, `${NodeTables.prefix}schedule`]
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
      yield* convert(backupOf(Bytes.concat([sessions, ...CopyFormat.wrap(used.serialize())])))
      assert.isFalse(NodeFs.readFileSync(path).includes("a secret"))
    })
  )

  it.effect.each(["shop.db", "shop.db-wal"])("refuses to write where %s exists", (name) =>
    Effect.gen(function* () {
      const { convert, directory } = yield* setUp
      NodeFs.writeFileSync(NodePath.join(directory, name), "mine")
      assert.include((yield* Effect.flip(convert(backupOf(snapshot)))).message, `${name}: it already exists`)
      assert.strictEqual(NodeFs.readFileSync(NodePath.join(directory, name), "utf8"), "mine")
      assert.deepStrictEqual(namesIn(directory), [name])
    })
  )

  it.effect("leaves no file for a backup of another kind of machine, or one that fails at its end", () =>
    Effect.gen(function* () {
      const { convert, directory } = yield* setUp
      const { message } = yield* Effect.flip(convert(backupOf(new Uint8Array(100))))
      assert.match(message, /backup of test\/Shop cannot .* another kind of state machine/)
      assert.strictEqual(yield* Effect.flip(convert(backupOf(snapshot, Stream.fail("cut off")))), "cut off")
      assert.deepStrictEqual(namesIn(directory), [])
    })
  )
})
