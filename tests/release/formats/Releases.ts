/**
 * Gives the tests in this folder access to what earlier releases have written and sent. They check that this
 * commit still understands it, as docs/compatibility.md promises. A failure usually means that a change would
 * break an upgrade, so fix the code, and never the recording.
 *
 * `record.ts` has made one directory of _recordings_ for each release: encoded messages, data directories,
 * backups and an archive, together with what that release read from them. The tests give these to real
 * codecs, to single nodes with real files, and to the CLI, all within the test's process.
 */
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario as liveScenario, temporaryDirectory } from "../../support/Command.ts"
import * as InProcess from "../../support/InProcess.ts"
import { startingAt } from "./RecordingClock.ts"
import * as Shop from "./Shop.ts"
import type * as Store from "./Store.ts"

export const recordingsRoot = import.meta.dirname

/**
 * The releases that have a directory of recordings. A commit that counts as released is named by its hash.
 */
export const versions = fs
  .readdirSync(recordingsRoot)
  .filter((name) => /^(\d+\.\d+\.\d+|[\da-f]{9})$/.test(name))

/**
 * Every release finishes its recordings with the clock set to 01:30 on 1 March 2026. The tests set theirs to
 * a minute later, because the recorded timers, idempotency keys and failed jobs would have expired by today.
 */
const minuteAfterRecording = "2026-03-01T01:31:00Z"
export const dayAfterRecording = "2026-03-02T01:31:00Z"
export const monthAfterRecording = "2026-04-01T01:31:00Z"

/** Declares a test whose clock runs at real speed, but starts a minute after the recording. */
export const scenario: typeof liveScenario = (name, test) =>
  liveScenario(name, () => test().pipe(startingAt(minuteAfterRecording)))

/** A node writes to its data directory, so the tests start nodes only on copies of the recorded ones. */
export const copyToTemporary = Effect.fnUntraced(function* (recorded: string) {
  const directory = path.join(yield* temporaryDirectory, "copy")
  fs.cpSync(recorded, directory, { recursive: true })
  return directory
})

/**
 * Returns a temporary directory with the shop's archive. The recording is a tar file, because the archive's
 * paths are too long for Git on Windows.
 */
export const unpackArchive = Effect.fnUntraced(function* (version: string) {
  const cwd = yield* temporaryDirectory
  // GNU tar would take the drive letter of an absolute path for a host.
  fs.copyFileSync(path.join(recordingsRoot, version, "shop/archive.tar"), path.join(cwd, "archive.tar"))
  execFileSync("tar", ["-xf", "archive.tar"], { cwd })
  return path.join(cwd, "archive")
})

/** Restores a backup with the CLI, for a cluster of this one member. Returns the new data directory. */
export const restore = Effect.fnUntraced(function* (backup: string, { address, id }: typeof Store.member) {
  const directory = path.join(yield* temporaryDirectory, id)
  const flags = ["--directory", directory, "--node-id", id, "--member", `${id}=${address}`]
  const restored = yield* InProcess.run(["restore", backup, "--run-jobs", ...flags])
  expect([restored.code, restored.errorLines]).toEqual([0, []])
  return directory
})

/** Lets the CLI replay the shop's archive up to the log index `at`, and write the result to `backup`. */
export const exportShop = (archive: string, backup: string, at: number | "latest") =>
  InProcess.run([
    "archive",
    "export",
    `file:${archive}`,
    backup,
    "--at",
    `${at}`,
    "--module",
    Shop.modulePath
  ])

export const readJson = (version: string, name: string): unknown =>
  JSON.parse(fs.readFileSync(path.join(recordingsRoot, version, name), "utf8"))
