/** The log on standard error. */
import { fstatSync } from "node:fs"
import { expect, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as TestConsole from "effect/testing/TestConsole"
import * as Log from "../src/internal/Log.ts"

it.effect("lines are dropped while megabytes are unread, and the next line has their number", () => {
  let unreadBytes = 0
  return Effect.gen(function* () {
    yield* Effect.log("before")
    unreadBytes = 2_000_000
    yield* Effect.all([Effect.log("lost"), Effect.log("lost")])
    unreadBytes = 0
    yield* Effect.all([Effect.log("after"), Effect.log("last")])
    const lines = [/before/, /level=WARN.*2 log lines were dropped/, /after/, /last/]
    expect(yield* TestConsole.errorLines).toEqual(lines.map((line): unknown => expect.stringMatching(line)))
  }).pipe(Effect.provide(Logger.layer([Log.make(() => unreadBytes)])))
})

it("in the journal, each line of a text gets the priority", ({ onTestFinished }) => {
  const { dev, ino } = fstatSync(2, { bigint: true })
  vi.stubEnv("JOURNAL_STREAM", `${dev}:${ino}`)
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(Log.withPriority("Error", "first\nsecond")).toBe("<3>first\n<3>second")
})
