/**
 * A node compacts its log once the database's files say that they are durable, so that must be true. These
 * tests open real files without a node. `Fsyncs.watch` tells which contents and names a power failure could
 * still undo, and can make an fsync fail.
 *
 * The database is `state.0.db`. A snapshot that is installed becomes `state.1.db`, and a restart chooses the
 * file with the highest number.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Fsyncs from "../../../../tests/support/Fsyncs.ts"
import { databasePort } from "../../src/internal/files/Files.ts"
import {
  copyAsAfterCrash,
  commitRow,
  fileNamesOf,
  namesIn,
  snapshotOf,
  temporaryDirectory,
  withSchema
} from "../support/Files.ts"

const { open } = withSchema(databasePort())
/** SQLite's write-ahead log, which has the latest commits. */
const wal = "state.0.db-wal"

/**
 * Opens a database in a watched directory, and commits a row without flushing it. `install` is an effect that
 * installs a snapshot with two rows.
 */
const setUp = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const disk = yield* Fsyncs.watch(directory)
  const files = yield* open(directory)
  yield* commitRow(files)
  return { directory, disk, files, install: files.install(Stream.make(snapshotOf(2)), Uint8Array.of(2)) }
})

it.effect("a flush makes the commits durable", () =>
  Effect.gen(function* () {
    const { disk, files } = yield* setUp
    expect(disk.unsynced().written).toContain(wal)
    yield* files.flush
    expect(disk.unsynced().written).not.toContain(wal)
    expect(disk.unsynced().created).toEqual([])
  })
)

it.effect("a flush fails if its fsync fails", () =>
  Effect.gen(function* () {
    const { disk, files } = yield* setUp
    yield* files.flush
    disk.failNext("File")
    expect((yield* Effect.flip(files.flush)).reason._tag).toBe("IoFailed")
  })
)

it.effect("opening the files after a crash makes the commits in their WAL durable", () =>
  Effect.gen(function* () {
    const { directory } = yield* setUp
    // This copies the files into another directory, as a crash of the process would leave them.
    const crashed = yield* copyAsAfterCrash(directory)
    const disk = yield* Fsyncs.watch(crashed)
    yield* open(crashed)
    expect(disk.unsynced().written).not.toContain(wal)
  })
)

it.effect("an installed snapshot is durable before it gets its name, and its name before it is used", () =>
  Effect.gen(function* () {
    const { disk, install } = yield* setUp
    yield* install
    // Had the file been renamed before its fsync, it would be listed here under its final name.
    const unsyncedBeforeAnyFsync = disk.takeHistory().flatMap(({ written }) => written)
    expect(unsyncedBeforeAnyFsync).not.toContain("state.1.db")
    expect(disk.unsynced().created).toEqual([])
  })
)

// If a power failure brought the file back, a restart would choose it, and lose the later commits.
it.effect("a snapshot whose installation has failed is removed durably", () =>
  Effect.gen(function* () {
    const { directory, disk, install } = yield* setUp
    disk.failNext("Directory")
    yield* Effect.flip(install)
    expect(namesIn(directory)).toEqual(fileNamesOf(0))
    expect(disk.unsynced().removed).toEqual([])
  })
)

it.effect("after a crash during an installation, the old database stays until the new one is durable", () =>
  Effect.gen(function* () {
    const { directory, install } = yield* setUp
    yield* install
    const crashed = yield* copyAsAfterCrash(directory)
    const disk = yield* Fsyncs.watch(crashed)
    // This start cannot make the name of the new database durable.
    disk.failNext("Directory")
    yield* Effect.flip(open(crashed))
    expect(namesIn(crashed)).toContain("state.0.db")
  })
)
