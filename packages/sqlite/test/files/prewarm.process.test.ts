/**
 * When a node opens its database, a child process reads the file into the operating system's page cache (see
 * `files/Prewarm.ts`). The tests use real files and real child processes, which they observe with a spy on
 * `spawn`.
 */
import { expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import { databasePort } from "../../src/internal/files/Files.ts"
import { defaultLimits } from "../../src/internal/files/Wal.ts"
import * as Prewarm from "../../src/internal/files/Prewarm.ts"
import { commitRow, temporaryDirectory, withSchema } from "../support/Files.ts"

const mebibyte = 1024 * 1024
const fileBytes = 8 * mebibyte

const hasExited = ({ exitCode, signalCode }: NodeChildProcess.ChildProcess) =>
  exitCode !== null || signalCode !== null

/**
 * Records the child processes that are started during the rest of the test. For each of them,
 * `runningAtSpawn` has the number of earlier ones that were still running. Both arrays grow.
 */
const watchChildren = () => {
  const children: Array<NodeChildProcess.ChildProcess> = []
  const runningAtSpawn: Array<number> = []
  const { spawn } = NodeChildProcess
  const spy = vi.spyOn(NodeChildProcess, "spawn").mockImplementation((...parameters) => {
    runningAtSpawn.push(children.filter((child) => !hasExited(child)).length)
    const child = spawn(...parameters)
    children.push(child)
    return child
  })
  onTestFinished(() => spy.mockRestore())
  return { children, runningAtSpawn }
}

/** Writes a file of `fileBytes`, and returns its path. It need not be a database in order to be read. */
const createFile = Effect.gen(function* () {
  const path = `${yield* temporaryDirectory}/state.0.db`
  NodeFs.writeFileSync(path, new Uint8Array(fileBytes))
  return path
})

it.effect(
  "opening a large database starts a child process, which has exited once the database is closed",
  () =>
    Effect.gen(function* () {
      const open = withSchema(databasePort(defaultLimits)).open(yield* temporaryDirectory)
      // A database of less than 4 MiB would not be read.
      yield* Effect.scoped(Effect.flatMap(open, (files) => commitRow(files, 5 * mebibyte)))

      // Open it again, and close it as soon as a child process has been started.
      const { children } = watchChildren()
      const awaitChild = Effect.promise(() => vi.waitUntil(() => children.length > 0, { timeout: 60_000 }))
      yield* Effect.scoped(Effect.andThen(open, awaitChild))
      expect(children.map(hasExited)).toEqual([true])
    })
)

// `it.effect` has a TestClock that stands still, so these also show that the read does not wait on the clock.
it.effect.each([
  ["is read if it fits into", { spareMebibytes: 100, expectedChildren: 1 }],
  ["is not read if it exceeds", { spareMebibytes: 5, expectedChildren: 0 }]
] as const)(
  "a file of 8 MiB %s the spare memory of a container",
  ([, { expectedChildren, spareMebibytes }]) =>
    Effect.gen(function* () {
      const path = yield* createFile
      const limit = vi
        .spyOn(process, "constrainedMemory")
        .mockImplementation(() => process.memoryUsage.rss() + spareMebibytes * mebibyte)
      onTestFinished(() => limit.mockRestore())
      const { children } = watchChildren()
      const logs = LogCapture.make()
      yield* Effect.provide(Prewarm.run(path, fileBytes), logs.layer)
      expect(children).toHaveLength(expectedChildren)
      // A read that has failed would have logged a warning.
      expect(logs.lines).toEqual([])
    })
)

// A process with several Raft groups opens their databases together, and each child process needs memory.
it.effect("reads that are requested together run one after the other", () =>
  Effect.gen(function* () {
    const path = yield* createFile
    const { children, runningAtSpawn } = watchChildren()
    const readAndCountChildren = Effect.map(Prewarm.run(path, fileBytes), () => children.length)
    const startedCounts = yield* Effect.replicateEffect(readAndCountChildren, 3, { concurrency: 3 })
    // The second child process may have been started by the time that the first read returns.
    expect(Math.min(...startedCounts)).toBeLessThan(3)
    expect(children).toHaveLength(3)
    expect(runningAtSpawn).toEqual([0, 0, 0])
  })
)
