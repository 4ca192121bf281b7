/**
 * Tests the logger that writes a node's log to standard error.
 *
 * If nobody reads standard error, Node.js buffers the output without a limit. So the logger drops lines while
 * more than 1 MiB is unread. The test scripts that amount, and reads the output from `TestConsole`.
 */
import { fstatSync } from "node:fs"
import { expect, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as TestConsole from "effect/testing/TestConsole"
import * as Log from "../src/internal/Log.ts"

it.effect("lines are dropped while too much output is unread, and a warning then says how many", () => {
  let unreadBytes = 0
  const logger = Log.make(() => unreadBytes)
  return Effect.gen(function* () {
    yield* Effect.log("before")

    // The reader of standard error falls behind.
    unreadBytes = 2_000_000
    yield* Effect.all([Effect.log("lost"), Effect.log("lost")])

    // It catches up. Only the first line after that is preceded by the warning.
    unreadBytes = 0
    yield* Effect.all([Effect.log("after"), Effect.log("last")])

    expect(yield* TestConsole.errorLines).toEqual([
      expect.stringMatching(/before/),
      expect.stringMatching(/level=WARN.*2 log lines were dropped/),
      expect.stringMatching(/after/),
      expect.stringMatching(/last/)
    ])
  }).pipe(Effect.provide(Logger.layer([logger])))
})

it("in systemd's journal, each line of a message is prefixed with its priority", ({ onTestFinished }) => {
  // systemd announces its journal by setting this variable to the device and inode of standard error.
  const stderrFd = 2
  const { dev, ino } = fstatSync(stderrFd, { bigint: true })
  vi.stubEnv("JOURNAL_STREAM", `${dev}:${ino}`)
  onTestFinished(() => {
    vi.unstubAllEnvs()
  })

  // 3 is syslog's priority for errors.
  expect(Log.withPriority("Error", "first\nsecond")).toBe("<3>first\n<3>second")
})
