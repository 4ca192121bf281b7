/**
 * Tests how `files/Files.ts` keeps a SQL machine's database in a directory. The files are real, but there is
 * no node: the tests commit, copy and install as a node would.
 *
 * - The database is the file `state.N.db`, where N is its _generation_. It begins at 0, and each snapshot
 *   that is installed becomes the next one. `fileNamesOf(N)` lists that file, its `-shm` file and its
 *   write-ahead log (WAL).
 * - Each commit stores a _position_, which tells a node where in the log to continue. `commitRow` adds a row
 *   to the table `rows`, and commits with the number of rows as the position. After a restart, the last
 *   position is in `recovered`.
 * - `export` makes a _copy_ of the last commit, for a snapshot or a backup, in a file `state.export-N`.
 * - `install` makes a snapshot the next generation, and returns a function that puts it into use.
 *   `snapshotOf(N)` is a snapshot with N rows.
 * - `copyAsAfterCrash` copies a directory's files into a new one, as a crash of the process would leave them.
 */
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
  copyAsAfterCrash,
  streamCopy,
  commitRow,
  countRows,
  fileNamesOf,
  namesIn,
  snapshotOf,
  temporaryDirectory,
  withSchema
} from "../support/Files.ts"

const pageBytes = 4096
/** Small limits for the WAL, so that a few commits reach them. A _frame_ of the WAL holds one page. */
const limits = { checkpointFrames: 16, maxFramesDuringCopy: 64 }
const { open } = withSchema(databasePort(limits))

/** A position in the form that `commitRow` uses, which is one byte. */
const position = (value: number) => Uint8Array.of(value)

/** Opens a new database, and makes `count` commits of one row each. */
const openWithRows = Effect.fnUntraced(function* (count: number) {
  const directory = yield* temporaryDirectory
  const files = yield* open(directory)
  for (let row = 0; row < count; row++) yield* commitRow(files)
  return { directory, files }
})

/** Returns a directory as a crash after `count` commits would leave it. */
const crashWithRows = Effect.fnUntraced(function* (count: number) {
  const { directory } = yield* openWithRows(count)
  return yield* copyAsAfterCrash(directory)
})

/** Runs an effect that must fail, and returns the message of its error. */
const failureMessage = <A, E extends { readonly message: string }, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.map(Effect.flip(effect), ({ message }) => message)

/** Waits until the directory has exactly these files. Old generations are removed in the background. */
const awaitNames = (directory: string, names: ReadonlyArray<string>) =>
  Effect.promise(() => vi.waitFor(() => assert.deepStrictEqual(namesIn(directory), names), 60_000))

/**
 * Waits until this file exists. It looks every millisecond, to return while the file is still being written.
 */
const awaitFile = (directory: string, name: string) =>
  Effect.promise(() =>
    vi.waitFor(() => assert.include(namesIn(directory), name), { interval: 1, timeout: 60_000 })
  )

describe("an open database", () => {
  it.effect("shrinks after a delete, and a later copy has no trace of the deleted rows", () =>
    Effect.gen(function* () {
      const { files } = yield* openWithRows(0)
      const runAndCommit = (text: string) =>
        Effect.suspend(() => {
          command(files.state, { index: 1, timestampMillis: 0 }, (sql) => {
            sql.execute(text)
            return {}
          })
          return commitRow(files)
        })
      // Insert 9,000 rows of about 1 kB.
      yield* runAndCommit(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 9000)
        INSERT INTO rows (value) SELECT printf('secret%.1000c', '.') FROM n`)
      assert.isAbove(files.sizeBytes(), 9e6)

      // Each commit returns at most 4 MiB to the file system, and the file keeps up to 4 MiB of free pages.
      yield* runAndCommit("DELETE FROM rows WHERE id > 1")
      yield* runAndCommit("UPDATE rows SET value = NULL")
      const maxFreeBytesAndSlack = 4.5e6
      assert.isBelow(files.sizeBytes(), maxFreeBytesAndSlack)

      // A copy has no free pages at all.
      const copy = Bytes.concat(yield* Stream.runCollect(streamCopy(yield* files.export(Effect.void))))
      assert.isBelow(copy.byteLength, 50_000)
      assert.isFalse(Buffer.from(copy).includes("secret"))
    })
  )

  // On macOS, a plain fsync leaves the data in the drive's cache.
  it.effect("has the settings with which SQLite flushes the drive's cache on macOS", () =>
    Effect.gen(function* () {
      const { files } = yield* openWithRows(0)
      for (const name of ["fullfsync", "checkpoint_fullfsync"])
        assert.strictEqual(files.state.db.prepare(`PRAGMA ${name}`).get()?.[name], 1, name)
    })
  )

  it.effect("has the settings that put the temporary files of sorts into the node's directory", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* openWithRows(0)
      const pragma = (name: string) => files.state.db.prepare(`PRAGMA ${name}`).get()?.[name]
      // 0 is SQLite's default, with which temporary data goes into files.
      assert.deepStrictEqual([pragma("temp_store"), pragma("temp_store_directory")], [0, directory])
    })
  )

  // Windows has no file modes.
  it.effect.skipIf(process.platform === "win32")(
    "has files, including copies, that only their owner can read",
    () =>
      Effect.gen(function* () {
        const { directory, files } = yield* openWithRows(1)
        const copy = yield* files.export(Effect.void)
        yield* files.install(streamCopy(copy), position(9))
        assert.deepStrictEqual(namesIn(directory), [...fileNamesOf(0), ...fileNamesOf(1), "state.export-1"])
        for (const name of namesIn(directory)) {
          assert.strictEqual(NodeFs.statSync(NodePath.join(directory, name)).mode & 0o777, 0o600, name)
        }
      })
  )

  it.effect("keeps its WAL bounded under continuous writes, also during a copy", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* openWithRows(1)
      /** Makes 40 commits. A reset of the WAL does not shrink so small a file, so its size is the peak. */
      const writeAndMeasureFrames = Effect.fnUntraced(function* () {
        const rowBytes = 20_000
        yield* Effect.replicateEffect(commitRow(files, rowBytes), 40)
        return NodeFs.statSync(NodePath.join(directory, "state.0.db-wal")).size / pageBytes
      })
      // An upper bound for a commit with a row of 20 kB. The limits are checked only after a commit, so each
      // can be passed by that much.
      const framesPerCommit = 10

      // A checkpoint begins at `checkpointFrames`, and commits wait for it after twice as many more.
      assert.isBelow(yield* writeAndMeasureFrames(), 3 * limits.checkpointFrames + 3 * framesPerCommit)

      // No checkpoint begins during a copy, so commits wait for the copy at `maxFramesDuringCopy`.
      const exporting = yield* Effect.forkChild(files.export(Effect.void), { startImmediately: true })
      assert.isBelow(
        yield* writeAndMeasureFrames(),
        limits.maxFramesDuringCopy + 4 * limits.checkpointFrames + 3 * framesPerCommit
      )

      // Despite the writes, the copy has exactly the rows of its position.
      const copy = yield* Fiber.join(exporting)
      const db = new DatabaseSync(":memory:")
      db.deserialize(CopyFormat.unwrap(yield* Stream.runCollect(streamCopy(copy))))
      assert.strictEqual(db.prepare("SELECT count(*) AS count FROM rows").get()?.["count"], copy.position[0])
    })
  )

  // With POSIX locks, closing any descriptor of a file releases all of the process's locks on it.
  it.effect("is still locked against other processes after a flush and a copy", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* openWithRows(1)
      yield* Effect.all([files.flush, Effect.scoped(files.export(Effect.void))])
      // This statement needs the exclusive lock of the file. A process that could take that lock would remove
      // the WAL when it closes its connection.
      const script = `new (require("node:sqlite").DatabaseSync)(process.argv[1]).exec("PRAGMA journal_mode = DELETE")`
      const { stderr } = NodeChildProcess.spawnSync(process.execPath, [
        "-e",
        script,
        `${directory}/state.0.db`
      ])
      assert.include(String(stderr), "database is locked")
    })
  )
})

describe("checks for damage", () => {
  /**
   * Writes 20 rows that each take a page, closes the database, zeroes one of those pages, and opens it again.
   */
  const openWithDamagedPage = Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const rowBytes = 3000
    yield* Effect.scoped(
      Effect.flatMap(open(directory), (files) => Effect.replicateEffect(commitRow(files, rowBytes), 20))
    )
    const path = NodePath.join(directory, "state.0.db")
    NodeFs.writeFileSync(path, NodeFs.readFileSync(path).fill(0, 10 * pageBytes, 11 * pageBytes))
    return yield* open(directory)
  })
  const damagedPage = /state\.0\.db is damaged.*restart the node with an empty directory/

  // A node stops when `files.failure` fails.
  it.effect("a query that meets a damaged page fails, and stops the node", () =>
    Effect.gen(function* () {
      const files = yield* openWithDamagedPage
      assert.throws(() => files.state.read((sql) => sql.all`SELECT value FROM rows`), damagedPage)
      assert.match(yield* failureMessage(files.failure!), damagedPage)
    })
  )

  it.effect("a copy that meets a damaged page fails, and stops the node", () =>
    Effect.gen(function* () {
      const files = yield* openWithDamagedPage
      assert.match(yield* failureMessage(files.export(Effect.void)), damagedPage)
      assert.match(yield* failureMessage(files.failure!), damagedPage)
    })
  )

  it.effect.each(["position = x'03'", "checksum = checksum + 1", "id = 0"])(
    "a copy, SqlAdmin.verify and a start all fail if the row of the position is changed to %s",
    (change) =>
      Effect.gen(function* () {
        const { directory, files } = yield* openWithRows(2)
        files.state.db.exec(`UPDATE raft_position SET ${change}`)
        const crashed = yield* copyAsAfterCrash(directory)
        const message = /state\.0\.db is damaged.*does not match its checksum/
        assert.match(yield* failureMessage(files.export(Effect.void)), message)
        assert.match(yield* failureMessage(SqlAdmin.verify(crashed)), message)
        assert.match(yield* failureMessage(open(crashed)), message)
      })
  )

  it.effect.each([0, 2])(
    "SqlAdmin.verify accepts a database with %d commits in use, and changes no file after a crash or a stop",
    (commits) =>
      Effect.gen(function* () {
        const { directory, files } = yield* openWithRows(commits)
        const crashed = yield* copyAsAfterCrash(directory)
        // Opening and closing a second copy leaves the files of a clean stop.
        const stopped = yield* copyAsAfterCrash(directory)
        yield* Effect.scoped(open(stopped))

        // The database that is in use passes, and can still commit.
        yield* SqlAdmin.verify(directory)
        yield* commitRow(files)

        // The other two pass, and keep every byte.
        for (const copy of [crashed, stopped]) {
          const readAll = () =>
            namesIn(copy).map((name) => NodeFs.readFileSync(NodePath.join(copy, name), "hex"))
          const before = readAll()
          yield* SqlAdmin.verify(copy)
          assert.deepStrictEqual(readAll(), before)
        }
      })
  )

  // A copy is checked on a connection of its own, which lacks the application's SQL functions.
  it.effect("a copy succeeds although the schema calls one of the application's SQL functions", () =>
    Effect.gen(function* () {
      const { files } = yield* openWithRows(0)
      files.state.db.function("own", { deterministic: true }, (value) => value)
      files.state.db.exec(
        "CREATE TABLE t (a CHECK (own(a)), b AS (own(a)) NOT NULL); INSERT INTO t VALUES (1)"
      )
      yield* commitRow(files)
      assert.isAbove((yield* files.export(Effect.void)).sizeBytes, 0)
    })
  )

  it.effect("a start fails with advice if the file is not a SQLite database", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const path = NodePath.join(directory, "state.1.db")
      NodeFs.writeFileSync(path, "x".repeat(8192))
      assert.match(
        yield* failureMessage(open(directory)),
        /state\.1\.db is damaged.*not a database.*have a leader, move the node's directory aside/
      )
    })
  )

  it.effect("a start fails if the file is a SQLite database that no node has written", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const plainDatabase = CopyFormat.unwrap([snapshotOf(1)])
      NodeFs.writeFileSync(NodePath.join(directory, "state.1.db"), plainDatabase)
      assert.include(yield* failureMessage(open(directory)), "no position in the log")
    })
  )

  it.effect(
    "a snapshot with a changed byte, a missing end or another format is refused, and changes nothing",
    () =>
      Effect.gen(function* () {
        const { directory, files } = yield* openWithRows(1)
        // A snapshot is a header followed by a SQLite file, here of two pages. The header begins with 8 bytes
        // that identify it, and then has the format's version.
        const good = snapshotOf(2)
        const versionOffset = 8
        const offsetInSecondPage = 5000
        const cases = [
          { bytes: good.with(offsetInSecondPage, 1), expected: "its checksum does not match" },
          { bytes: good.subarray(0, -pageBytes), expected: "it has 4096 bytes, expected 8192" },
          { bytes: good.with(versionOffset, 2), expected: "format version 2" },
          { bytes: good.subarray(1), expected: "another kind of state machine" },
          { bytes: new Uint8Array(), expected: "another kind of state machine" }
        ]
        for (const { bytes, expected } of cases) {
          assert.include(yield* failureMessage(files.install(Stream.make(bytes), position(2))), expected)
          assert.throws(() => CopyFormat.unwrap([bytes]), expected)
        }

        // Generation 0 is still in use, and no other file is left.
        yield* commitRow(files)
        assert.deepStrictEqual([countRows(files), namesIn(directory)], [2, fileNamesOf(0)])
      })
  )
})

describe("a start", () => {
  it.effect(
    "opens the highest generation, and removes leftovers at once and earlier generations after a commit",
    () =>
      Effect.gen(function* () {
        const { directory, files } = yield* openWithRows(3)
        // Crash when generation 1 is installed, but not yet in use. A commit now would be lost, so it is
        // refused.
        yield* files.install(Stream.make(snapshotOf(1)), position(0))
        assert.throws(() => files.commit(position(4)), /about to replace the state/)
        const crashed = yield* copyAsAfterCrash(directory)
        // The first three are leftovers of a node, and the last is not.
        for (const name of ["state.install-2", "state.export-1-journal", "state.2.db-wal", "other"]) {
          NodeFs.writeFileSync(NodePath.join(crashed, name), "x")
        }

        // The start finds the position and the single row of the snapshot.
        const reopened = yield* open(crashed)
        assert.deepStrictEqual([reopened.recovered, countRows(reopened)], [position(0), 1])
        // A node that refuses the highest generation must still have the earlier one.
        assert.deepStrictEqual(namesIn(crashed), ["other", ...fileNamesOf(0), ...fileNamesOf(1)])

        yield* commitRow(reopened)
        yield* awaitNames(crashed, ["other", ...fileNamesOf(1)])
      })
  )

  // The earlier generation may take the very space that the start or the commit needs.
  it.effect("advises deleting an earlier generation if it fails, or if the first commit does", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* openWithRows(3)
      yield* files.install(Stream.make(snapshotOf(1)), position(0))
      const advice = /If the disk is full, delete the outdated \S+state\.0\.db, unless you put state\.1\.db/

      // The start fails, because a directory is in the place of the WAL.
      const unopenable = yield* copyAsAfterCrash(directory)
      NodeFs.rmSync(NodePath.join(unopenable, "state.1.db-wal"))
      NodeFs.mkdirSync(NodePath.join(unopenable, "state.1.db-wal"))
      assert.match(yield* failureMessage(open(unopenable)), advice)
      // Without an earlier generation, there is no such advice.
      NodeFs.rmSync(NodePath.join(unopenable, "state.0.db"))
      assert.notInclude(yield* failureMessage(open(unopenable)), "delete")

      // The first commit fails as on a full disk, because the database may not grow for its large position.
      const full = yield* open(yield* copyAsAfterCrash(directory))
      full.state.db.exec("PRAGMA max_page_count = 1")
      assert.throws(() => full.commit(new Uint8Array(100_000)), advice)
    })
  )

  it.effect("leaves an operator's files alone, even if their names resemble the node's own", () =>
    Effect.gen(function* () {
      const crashed = yield* crashWithRows(3)
      const names = ["state-old.db", "state.01.db", "state.7.db.bak", "state.export", "statements.txt"]
      for (const name of names) NodeFs.writeFileSync(NodePath.join(crashed, name), "x")
      assert.strictEqual(countRows(yield* open(crashed)), 3)
      assert.sameMembers(namesIn(crashed), [...names, ...fileNamesOf(0)])
    })
  )

  it.effect(
    "fails and removes nothing if the date in the name of an operator's copy looks like a generation",
    () =>
      Effect.gen(function* () {
        const crashed = yield* crashWithRows(3)
        NodeFs.copyFileSync(NodePath.join(crashed, "state.0.db"), NodePath.join(crashed, "state.20270103.db"))
        assert.include(yield* failureMessage(open(crashed)), "state.0.db and state.20270103.db")
        assert.sameMembers(namesIn(crashed), ["state.20270103.db", ...fileNamesOf(0)])
      })
  )

  it.effect("finds the last whole commit, with its position, if the WAL is cut off after a flush", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* openWithRows(1)
      yield* files.flush
      const walBytes = () => NodeFs.statSync(NodePath.join(directory, "state.0.db-wal")).size
      const flushedBytes = walBytes()
      yield* Effect.replicateEffect(commitRow(files), 2)

      const recoverAfterCut = Effect.fnUntraced(function* (keptBytes: number) {
        const crashed = yield* copyAsAfterCrash(directory)
        NodeFs.truncateSync(NodePath.join(crashed, "state.0.db-wal"), keptBytes)
        const reopened = yield* open(crashed)
        return { rows: countRows(reopened), position: reopened.recovered?.[0] }
      })
      // A commit writes at least two pages, one for its row and one for its position.
      const withinSecondCommit = flushedBytes + 5000
      assert.deepStrictEqual(yield* recoverAfterCut(withinSecondCommit), { rows: 1, position: 1 })
      const withinThirdCommit = walBytes() - 1
      assert.deepStrictEqual(yield* recoverAfterCut(withinThirdCommit), { rows: 2, position: 2 })
    })
  )

  it.effect("fails and removes nothing if the database is missing, but its WAL is there", () =>
    Effect.gen(function* () {
      const crashed = yield* crashWithRows(1)
      NodeFs.rmSync(NodePath.join(crashed, "state.0.db"))
      assert.match(yield* failureMessage(open(crashed)), /state\.0\.db is damaged.*missing/)
      assert.deepStrictEqual(namesIn(crashed), ["state.0.db-shm", "state.0.db-wal"])
    })
  )

  it.effect("finds an empty database if the previous run has committed nothing", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* Effect.scoped(withSchema(databasePort(), "CREATE TABLE draft (a)").open(directory))
      // `open` creates the table `rows` only in a database that it finds empty.
      assert.strictEqual(countRows(yield* open(directory)), 0)
    })
  )
})

describe("the removal of a database file", () => {
  it.effect("waits for a running copy of the generation that a snapshot has replaced", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* openWithRows(3)
      const putIntoUse = yield* files.install(Stream.make(snapshotOf(1)), position(1))
      const exporting = yield* Effect.forkChild(files.export(Effect.void), { startImmediately: true })
      putIntoUse()

      // The copy is of generation 0, and is complete: `unwrap` checks its length and its checksum.
      const copy = yield* Fiber.join(exporting)
      assert.deepStrictEqual(copy.position, position(3))
      assert.isAbove(CopyFormat.unwrap(yield* Stream.runCollect(streamCopy(copy))).byteLength, 0)
      // Temporary files are numbered, and the installation has used number 1.
      yield* awaitNames(directory, [...fileNamesOf(1), "state.export-2"])
    })
  )

  // A file that is larger than `Disk.stepBytes` is normally freed by truncating it in steps.
  it.effect("leaves an operator's hard link to it intact", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const path = NodePath.join(directory, "state.0.db")
      const link = NodePath.join(directory, "kept.db")
      NodeFs.writeFileSync(path, new Uint8Array(Disk.stepBytes + 1))
      NodeFs.linkSync(path, link)
      yield* Disk.remove(path)
      assert.strictEqual(NodeFs.statSync(link).size, Disk.stepBytes + 1)
    })
  )
})

describe("a copy", () => {
  it.effect("is not begun if it would fill the disk, and commits and later copies succeed", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* openWithRows(1)
      // For one check, only 100 blocks are free, which is far less than the node reserves for its log.
      const full = Object.assign(NodeFs.statfsSync(directory), { bavail: 100 })
      const statfs = vi.spyOn(NodeFs.promises, "statfs").mockResolvedValueOnce(full)
      // `export` runs its argument when it has chosen the commit to copy, and before it copies any page.
      const onBegun = vi.fn<() => void>()
      const message = yield* failureMessage(files.export(Effect.sync(onBegun)))
      statfs.mockRestore()
      assert.include(message, "too full for a copy")
      assert.isEmpty(onBegun.mock.calls)

      yield* commitRow(files)
      assert.deepStrictEqual((yield* files.export(Effect.void)).position, position(2))
    })
  )

  it.effect("leaves no file if it is interrupted", () =>
    Effect.gen(function* () {
      const { directory, files } = yield* openWithRows(1)
      const exporting = yield* Effect.forkChild(files.export(Effect.void))
      yield* awaitFile(directory, "state.export-1")
      // On a busy host the copy may have finished already. Its file then stays until the Scope closes.
      const wasRunning = exporting.pollUnsafe() === undefined
      yield* Fiber.interrupt(exporting)
      assert.deepStrictEqual(
        namesIn(directory),
        wasRunning ? fileNamesOf(0) : [...fileNamesOf(0), "state.export-1"]
      )
    })
  )
})
