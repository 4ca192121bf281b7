import { expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import { databasePort } from "../../src/internal/files/Files.ts"
import { defaultLimits } from "../../src/internal/files/Wal.ts"
import * as Prewarm from "../../src/internal/files/Prewarm.ts"
import { commitRow, temporaryDirectory, withSchema } from "../support/Files.ts"

const megabytes = 1024 * 1024

const watchChildren = () => {
  const spawn = vi.spyOn(NodeChildProcess, "spawn")
  onTestFinished(() => spawn.mockRestore())
  return () => spawn.mock.results.map(({ value }) => value as NodeChildProcess.ChildProcess)
}

it.effect("a database is read by a child process after a start, which ends before the files are closed", () =>
  Effect.gen(function* () {
    const open = withSchema(databasePort(defaultLimits)).open(yield* temporaryDirectory)
    yield* Effect.scoped(Effect.flatMap(open, (files) => commitRow(files, 5 * megabytes)))
    const children = watchChildren()
    const hasChild = Effect.promise(() => vi.waitUntil(() => children().length > 0, { timeout: 60_000 }))
    yield* Effect.scoped(Effect.andThen(open, hasChild))
    expect(children().map(({ exitCode, signalCode }) => (exitCode ?? signalCode) !== null)).toEqual([true])
  })
)

it.effect.each([
  ["is read if it fits a container's limit", 100, 1],
  ["is not read if it is larger than that", 5, 0]
] as const)("a file of 8 MiB %s, also while a TestClock stands still", ([, spareMegabytes, count]) =>
  Effect.gen(function* () {
    const path = `${yield* temporaryDirectory}/state.0.db`
    NodeFs.writeFileSync(path, new Uint8Array(8 * megabytes))
    const limit = vi
      .spyOn(process, "constrainedMemory")
      .mockImplementation(() => process.memoryUsage.rss() + spareMegabytes * megabytes)
    onTestFinished(() => limit.mockRestore())
    const [children, warnings] = [watchChildren(), new Array<unknown>()]
    const logger = Logger.layer([Logger.make(({ message }) => void warnings.push(message))])
    yield* Effect.provide(Prewarm.run(path, 8 * megabytes), logger)
    expect([children().length, warnings]).toEqual([count, []])
  })
)

it.effect("the files of several groups are read one after the other", () =>
  Effect.gen(function* () {
    const path = `${yield* temporaryDirectory}/state.0.db`
    NodeFs.writeFileSync(path, new Uint8Array(8 * megabytes))
    const children = watchChildren()
    const read = Effect.map(Prewarm.run(path, 8 * megabytes), () => children().length)
    const started = yield* Effect.all([read, read, read], { concurrency: 3 })
    // The next child may have been started by the time that the first read returns.
    expect(Math.min(...started)).toBeLessThan(3)
    expect(children()).toHaveLength(3)
  })
)
