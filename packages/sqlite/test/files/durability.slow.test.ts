/** The log is compacted once the database's files say that they are durable, so that must be true. */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Fsyncs from "../../../../tests/support/Fsyncs.ts"
import { databasePort } from "../../src/internal/files/Files.ts"
import {
  afterCrash,
  commitRow,
  filesOf,
  namesIn,
  snapshotOf,
  temporaryDirectory,
  withSchema
} from "../support/Files.ts"

const { open } = withSchema(databasePort())
const wal = "state.0.db-wal"

const setUp = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const disk = yield* Fsyncs.watch(directory)
  const files = yield* open(directory)
  yield* commitRow(files)
  return { directory, disk, files, install: files.install(Stream.make(snapshotOf(2)), Uint8Array.of(2)) }
})

it.effect("a flush makes the commits durable, and fails if its fsync fails", () =>
  Effect.gen(function* () {
    const { disk, files } = yield* setUp
    expect(disk.unsynced().written).toContain(wal)
    yield* files.flush
    expect(disk.unsynced().written).not.toContain(wal)
    expect(disk.unsynced().created).toEqual([])
    disk.failNext("File")
    expect((yield* Effect.flip(files.flush)).reason._tag).toBe("IoFailed")
  })
)

it.effect("the commits of a process that crashed are durable before a node relies on them", () =>
  Effect.gen(function* () {
    const crashed = yield* afterCrash((yield* setUp).directory)
    const disk = yield* Fsyncs.watch(crashed)
    yield* open(crashed)
    expect(disk.unsynced().written).not.toContain(wal)
  })
)

it.effect("an installed snapshot is durable before it gets its name, and its name before it is used", () =>
  Effect.gen(function* () {
    const { disk, install } = yield* setUp
    yield* install
    expect(disk.takeHistory().flatMap(({ written }) => written)).not.toContain("state.1.db")
    expect(disk.unsynced().created).toEqual([])
  })
)

it.effect("a snapshot whose installation failed cannot come back and replace later commits", () =>
  Effect.gen(function* () {
    const { directory, disk, install } = yield* setUp
    disk.failNext("Directory")
    yield* Effect.flip(install)
    expect(namesIn(directory)).toEqual(filesOf(0))
    expect(disk.unsynced().removed).toEqual([])
  })
)

it.effect("after a crash during an installation, the old database stays until the new one is durable", () =>
  Effect.gen(function* () {
    const { directory, install } = yield* setUp
    yield* install
    const crashed = yield* afterCrash(directory)
    const disk = yield* Fsyncs.watch(crashed)
    disk.failNext("Directory")
    yield* Effect.flip(open(crashed))
    expect(namesIn(crashed)).toContain("state.0.db")
  })
)
