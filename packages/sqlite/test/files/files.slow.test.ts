import { assert, describe, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { vi } from "vitest"
import * as SqlAdmin from "../../src/SqlAdmin.ts"
import * as CopyFormat from "../../src/internal/files/CopyFormat.ts"
import * as Disk from "../../src/internal/files/Disk.ts"
import { databasePort } from "../../src/internal/files/Files.ts"
import { command } from "../support/Commands.ts"
import {
  afterCrash,
  bytesOf,
  commitRow,
  countRows,
  filesOf,
  namesIn,
  snapshotOf,
  temporaryDirectory,
  withSchema
} from "../support/Files.ts"

const limits = { checkpointFrames: 16, maxFramesDuringCopy: 64 }
const { open } = withSchema(databasePort(limits))

const withRows = Effect.fnUntraced(function* (count: number) {
  const directory = yield* temporaryDirectory
  const files = yield* open(directory)
  for (let row = 0; row < count; row++) yield* commitRow(files)
  return { directory, files }
})

describe("the files", () => {
  it.effect("shrink after a delete, whose rows are in no later copy", () =>
    Effect.gen(function* () {
      const { files } = yield* withRows(0)
      const run = (text: string) =>
        Effect.suspend(() => {
          command(files.state, { index: 1, timestampMillis: 0 }, (sql) => (sql.execute(text), {}))
          return commitRow(files)
        })
      yield* run(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 9000)
        INSERT INTO rows (value) SELECT printf('secret%.1000c', '.') FROM n`)
      assert.isAbove(files.sizeBytes(), 9e6)
      yield* run("DELETE FROM rows WHERE id > 1")
      yield* run("UPDATE rows SET value = NULL")
      assert.isBelow(files.sizeBytes(), 4.5e6)
      const copy = Bytes.concat(yield* Stream.runCollect(bytesOf(yield* files.export(Effect.void))))
      assert.isBelow(copy.byteLength, 50_000)
      assert.isFalse(Buffer.from(copy).includes("secret"))
    })
  )

  it.effect("are flushed from the drive's cache on macOS", () =>
    Effect.gen(function* () {
      const { files } = yield* withRows(0)
      for (const name of ["fullfsync", "checkpoint_fullfsync"])
        assert.strictEqual(files.state.db.prepare(`PRAGMA ${name}`).get()?.[name], 1, name)
    })
  )

  it.effect("spill a large sort into the node's directory", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(0)
      const pragma = (name: string) => files.state.db.prepare(`PRAGMA ${name}`).get()?.[name]
      assert.deepStrictEqual([pragma("temp_store"), pragma("temp_store_directory")], [0, directory])
    })
  )

  it.effect.each(["a query", "a copy"])("fail when %s meets a damaged page", (reader) =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* Effect.scoped(
        Effect.flatMap(open(directory), (files) => Effect.replicateEffect(commitRow(files, 3000), 20))
      )
      const path = NodePath.join(directory, "state.0.db")
      NodeFs.writeFileSync(path, NodeFs.readFileSync(path).fill(0, 10 * 4096, 11 * 4096))
      const files = yield* open(directory)
      const message = /state\.0\.db is damaged.*restart the node with an empty directory/
      if (reader === "a copy") assert.match((yield* Effect.flip(files.export(Effect.void))).message, message)
      else assert.throws(() => files.state.read((sql) => sql.all`SELECT value FROM rows`), message)
      assert.match((yield* Effect.flip(files.failure!)).message, message)
    })
  )

  it.effect.each(["position = x'03'", "checksum = checksum + 1", "id = 0"])(
    "are not copied, verified or opened after the position record has changed to %s",
    (change) =>
      Effect.gen(function* () {
        const { directory, files } = yield* withRows(2)
        files.state.db.exec(`UPDATE raft_position SET ${change}`)
        const crashed = yield* afterCrash(directory)
        const message = /state\.0\.db is damaged.*does not match its checksum/
        assert.match((yield* Effect.flip(files.export(Effect.void))).message, message)
        assert.match((yield* Effect.flip(SqlAdmin.verify(crashed))).message, message)
        assert.match((yield* Effect.flip(open(crashed))).message, message)
      })
  )

  it.effect.each([0, 2])(
    "with %d commits are verified while in use, and unchanged after a crash or a stop",
    (commits) =>
      Effect.gen(function* () {
        const { directory, files } = yield* withRows(commits)
        const [crashed, stopped] = [yield* afterCrash(directory), yield* afterCrash(directory)]
        yield* Effect.scoped(open(stopped))
        yield* SqlAdmin.verify(directory)
        yield* commitRow(files)
        for (const copy of [crashed, stopped]) {
          const readAll = () =>
            namesIn(copy).map((name) => NodeFs.readFileSync(NodePath.join(copy, name), "hex"))
          const before = readAll()
          yield* SqlAdmin.verify(copy)
          assert.deepStrictEqual(readAll(), before)
        }
      })
  )

  it.effect("are copied although their schema calls functions that the check does not have", () =>
    Effect.gen(function* () {
      const { files } = yield* withRows(0)
      files.state.db.function("own", { deterministic: true }, (value) => value)
      files.state.db.exec(
        "CREATE TABLE t (a CHECK (own(a)), b AS (own(a)) NOT NULL); INSERT INTO t VALUES (1)"
      )
      yield* commitRow(files)
      assert.isAbove((yield* files.export(Effect.void)).sizeBytes, 0)
    })
  )

  // Windows has no file modes.
  it.effect.skipIf(process.platform === "win32")("can be read only by their owner, copies too", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(1)
      yield* files.install(bytesOf(yield* files.export(Effect.void)), Uint8Array.of(9))
      assert.deepStrictEqual(namesIn(directory), [...filesOf(0), ...filesOf(1), "state.export-1"])
      for (const name of namesIn(directory)) {
        assert.strictEqual(NodeFs.statSync(NodePath.join(directory, name)).mode & 0o777, 0o600, name)
      }
    })
  )

  it.effect("are those of the highest generation after a crash, and leftovers are removed", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(3)
      yield* files.install(Stream.make(snapshotOf(1)), Uint8Array.of(0))
      assert.throws(() => files.commit(Uint8Array.of(4)), /about to replace the state/)
      const crashed = yield* afterCrash(directory)
      for (const name of ["state.install-2", "state.export-1-journal", "state.2.db-wal", "other"]) {
        NodeFs.writeFileSync(NodePath.join(crashed, name), "x")
      }
      const reopened = yield* open(crashed)
      assert.deepStrictEqual([reopened.recovered, countRows(reopened)], [Uint8Array.of(0), 1])
      // A node that refuses the highest generation must still have the earlier one.
      assert.deepStrictEqual(namesIn(crashed), ["other", ...filesOf(0), ...filesOf(1)])
      yield* commitRow(reopened)
      yield* Effect.promise(() =>
        vi.waitFor(() => assert.deepStrictEqual(namesIn(crashed), ["other", ...filesOf(1)]), 60_000)
      )
    })
  )

  it.effect("name an earlier generation that may be deleted if the start or the first commit fails", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(3)
      yield* files.install(Stream.make(snapshotOf(1)), Uint8Array.of(0))
      const advice = /If the disk is full, delete the outdated \S+state\.0\.db, unless you put state\.1\.db/

      const unopenable = yield* afterCrash(directory)
      NodeFs.rmSync(NodePath.join(unopenable, "state.1.db-wal"))
      NodeFs.mkdirSync(NodePath.join(unopenable, "state.1.db-wal"))
      assert.match((yield* Effect.flip(open(unopenable))).message, advice)
      NodeFs.rmSync(NodePath.join(unopenable, "state.0.db"))
      assert.notInclude((yield* Effect.flip(open(unopenable))).message, "delete")

      const full = yield* open(yield* afterCrash(directory))
      full.state.db.exec("PRAGMA max_page_count = 1")
      assert.throws(() => full.commit(new Uint8Array(100_000)), advice)
    })
  )

  it.effect("of an operator stay, whatever their names begin with", () =>
    Effect.gen(function* () {
      const crashed = yield* afterCrash((yield* withRows(3)).directory)
      const names = ["state-old.db", "state.01.db", "state.7.db.bak", "state.export", "statements.txt"]
      for (const name of names) NodeFs.writeFileSync(NodePath.join(crashed, name), "x")
      assert.strictEqual(countRows(yield* open(crashed)), 3)
      assert.sameMembers(namesIn(crashed), [...names, ...filesOf(0)])
    })
  )

  it.effect("that are removed leave an operator's hard link intact", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const [path, link] = [NodePath.join(directory, "state.0.db"), NodePath.join(directory, "kept.db")]
      NodeFs.writeFileSync(path, new Uint8Array(Disk.stepBytes + 1))
      NodeFs.linkSync(path, link)
      yield* Disk.remove(path)
      assert.strictEqual(NodeFs.statSync(link).size, Disk.stepBytes + 1)
    })
  )

  it.effect("are not replaced by a copy whose date looks like a generation", () =>
    Effect.gen(function* () {
      const crashed = yield* afterCrash((yield* withRows(3)).directory)
      NodeFs.copyFileSync(NodePath.join(crashed, "state.0.db"), NodePath.join(crashed, "state.20270103.db"))
      assert.include((yield* Effect.flip(open(crashed))).message, "state.0.db and state.20270103.db")
      assert.sameMembers(namesIn(crashed), ["state.20270103.db", ...filesOf(0)])
    })
  )

  it.effect("of a replaced generation are removed, after the copy that is being made of them", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(3)
      const replace = yield* files.install(Stream.make(snapshotOf(1)), Uint8Array.of(1))
      const exporting = yield* Effect.forkChild(files.export(Effect.void), { startImmediately: true })
      replace()
      const copy = yield* Fiber.join(exporting)
      assert.deepStrictEqual(copy.position, Uint8Array.of(3))
      assert.isAbove(CopyFormat.unwrap(yield* Stream.runCollect(bytesOf(copy))).byteLength, 0)
      yield* Effect.promise(() =>
        vi.waitFor(
          () => assert.deepStrictEqual(namesIn(directory), [...filesOf(1), "state.export-2"]),
          60_000
        )
      )
    })
  )

  it.effect("contain one whole commit, and the flushed one, wherever the rest of the WAL is lost", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(1)
      yield* files.flush
      const walBytes = () => NodeFs.statSync(NodePath.join(directory, "state.0.db-wal")).size
      const flushedBytes = walBytes()
      yield* Effect.replicateEffect(commitRow(files), 2)
      const found = []
      for (const keptBytes of [flushedBytes + 5000, walBytes() - 1]) {
        const crashed = yield* afterCrash(directory)
        NodeFs.truncateSync(NodePath.join(crashed, "state.0.db-wal"), keptBytes)
        const reopened = yield* open(crashed)
        found.push([countRows(reopened), reopened.recovered?.[0]])
      }
      assert.deepStrictEqual(found, [
        [1, 1],
        [2, 2]
      ])
    })
  )

  it.effect("are refused with advice if they are damaged, or were not written by a node", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const path = NodePath.join(directory, "state.1.db")
      NodeFs.writeFileSync(path, "x".repeat(8192))
      assert.match(
        (yield* Effect.flip(open(directory))).message,
        /state\.1\.db is damaged.*not a database.*have a leader, move the node's directory aside/
      )
      NodeFs.writeFileSync(path, CopyFormat.unwrap([snapshotOf(1)]))
      assert.include((yield* Effect.flip(open(directory))).message, "no position in the log")
    })
  )

  it.effect("are refused, and left as they are, if only the WAL of the database is there", () =>
    Effect.gen(function* () {
      const crashed = yield* afterCrash((yield* withRows(1)).directory)
      NodeFs.rmSync(NodePath.join(crashed, "state.0.db"))
      assert.match((yield* Effect.flip(open(crashed))).message, /state\.0\.db is damaged.*missing/)
      assert.deepStrictEqual(namesIn(crashed), filesOf(0).slice(1))
    })
  )

  it.effect("stay empty as long as nothing was committed", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* Effect.scoped(withSchema(databasePort(), "CREATE TABLE draft (a)").open(directory))
      assert.strictEqual(countRows(yield* open(directory)), 0)
    })
  )

  it.effect("keep a bounded WAL under continuous writes and copies", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(1)
      const largestFrames = Effect.fnUntraced(function* () {
        yield* Effect.replicateEffect(commitRow(files, 20_000), 40)
        return NodeFs.statSync(NodePath.join(directory, "state.0.db-wal")).size / 4096
      })
      const framesPerCommit = 10
      assert.isBelow(yield* largestFrames(), 3 * limits.checkpointFrames + 3 * framesPerCommit)
      const exporting = yield* Effect.forkChild(files.export(Effect.void), { startImmediately: true })
      assert.isBelow(
        yield* largestFrames(),
        limits.maxFramesDuringCopy + 4 * limits.checkpointFrames + 3 * framesPerCommit
      )
      const copy = yield* Fiber.join(exporting)
      const db = new DatabaseSync(":memory:")
      db.deserialize(CopyFormat.unwrap(yield* Stream.runCollect(bytesOf(copy))))
      assert.strictEqual(db.prepare("SELECT count(*) AS count FROM rows").get()?.["count"], copy.position[0])
    })
  )
})

describe("the live file and its copies", () => {
  it.effect("the database is still locked against other processes after a flush and a copy", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(1)
      yield* Effect.all([files.flush, Effect.scoped(files.export(Effect.void))])
      // It needs the exclusive lock of the file, which a process that closes the last connection also takes
      // to remove the WAL.
      const script = `new (require("node:sqlite").DatabaseSync)(process.argv[1]).exec("PRAGMA journal_mode = DELETE")`
      const { stderr } = NodeChildProcess.spawnSync(process.execPath, [
        "-e",
        script,
        `${directory}/state.0.db`
      ])
      assert.include(String(stderr), "database is locked")
    })
  )

  it.effect("a snapshot with a changed bit, a missing end or another format changes nothing", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(1)
      const good = snapshotOf(2)
      const cases = [
        [good.with(5000, 1), "its checksum does not match"],
        [good.subarray(0, -4096), "it has 4096 bytes, expected 8192"],
        [good.with(8, 2), "format version 2"],
        [good.subarray(1), "another kind of state machine"],
        [good.subarray(0, 0), "another kind of state machine"]
      ] as const
      for (const [bytes, expected] of cases) {
        assert.include(
          (yield* Effect.flip(files.install(Stream.make(bytes), Uint8Array.of(2)))).message,
          expected
        )
        assert.throws(() => CopyFormat.unwrap([bytes]), expected)
      }
      yield* commitRow(files)
      assert.deepStrictEqual([countRows(files), namesIn(directory)], [2, filesOf(0)])
    })
  )
})

describe("a full disk", () => {
  it.effect("a copy that would fill the disk is not begun, and commits and later copies succeed", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(1)
      const full = Object.assign(NodeFs.statfsSync(directory), { bavail: 100 })
      const statfs = vi.spyOn(NodeFs.promises, "statfs").mockResolvedValueOnce(full)
      const { message } = yield* Effect.flip(files.export(Effect.void))
      statfs.mockRestore()
      assert.include(message, "too full for a copy")
      yield* commitRow(files)
      assert.deepStrictEqual((yield* files.export(Effect.void)).position, Uint8Array.of(2))
    })
  )

  it.effect("an interrupted copy leaves no file", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* withRows(1)
      const exporting = yield* Effect.forkChild(files.export(Effect.void))
      yield* Effect.promise(() =>
        vi.waitFor(() => assert.include(namesIn(directory), "state.export-1"), {
          interval: 1,
          timeout: 60_000
        })
      )
      const wasRunning = exporting.pollUnsafe() === undefined
      yield* Fiber.interrupt(exporting)
      assert.deepStrictEqual(namesIn(directory), wasRunning ? filesOf(0) : [...filesOf(0), "state.export-1"])
    })
  )
})
