/**
 * Tests how `Child.start` deals with a child process for SQL that hangs at its start, as Node does if it
 * cannot create its threads. Once a second, `Spawn.failIfStalled` reads the process's counters in Linux's
 * `/proc`. It gives up after five seconds in which they have not changed, and after a minute in any case.
 *
 * The child process is real, and SIGSTOP makes it hang. The seconds pass on virtual time.
 */
import { assert, describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import NodeChildProcess from "node:child_process"
import NodeFs from "node:fs"
import * as Child from "../../src/internal/child/Child.ts"
import * as Stopwatch from "../../src/internal/sql/Stopwatch.ts"
import * as Children from "../../../../tests/support/fixtures/SqlChildren.ts"

/**
 * Begins to start a child process, and suspends it at once. Returns the operating system's process, and the
 * fiber that runs `Child.start`.
 */
const startSuspended = Effect.gen(function* () {
  const clock = yield* Clock.Clock
  // A second counts only if it has also passed on the stopwatch, which normally shows the real time.
  onTestFinished(Stopwatch.replace(() => clock.currentTimeMillisUnsafe()))
  const spawn = vi.spyOn(NodeChildProcess, "spawn")
  onTestFinished(() => spawn.mockRestore())
  const starting = yield* Effect.forkChild(Child.start, { startImmediately: true })
  const [result] = spawn.mock.results
  assert(result?.type === "return")
  const subprocess = result.value
  subprocess.kill("SIGSTOP")
  // In this file, the state "T" of a stopped process follows its name, which is in parentheses.
  const isStopped = () => NodeFs.readFileSync(`/proc/${subprocess.pid}/stat`, "utf8").includes(") T ")
  yield* Effect.promise(() => vi.waitUntil(isStopped, { timeout: 60_000 }))
  return { subprocess, starting }
})

/** From now on, reading the counters of the process in `/proc` calls `read` instead. */
const fakeCounters = (read: () => string) => {
  const spy = vi.spyOn(NodeFs, "readFileSync").mockImplementation(read)
  onTestFinished(() => spy.mockRestore())
}

describe.runIf(process.platform === "linux")("a child process that has not started yet", () => {
  it.effect("is killed after five seconds without progress", () =>
    Effect.gen(function* () {
      const { subprocess, starting } = yield* startSuspended
      const kill = vi.spyOn(subprocess, "kill")
      // The counters are first read after one second, so five idle seconds end with the sixth.
      yield* TestClock.adjust("5 seconds")
      expect(kill).not.toHaveBeenCalled()
      yield* TestClock.adjust("2 seconds")
      expect((yield* Effect.flip(Fiber.join(starting))).message).toContain("hung at its start")
      expect(Children.isRunning(subprocess.pid!)).toBe(false)
    })
  )

  it.effect("is not killed by a TestClock that runs ahead of the real time", () =>
    Effect.gen(function* () {
      const { subprocess, starting } = yield* startSuspended
      // No real time passes from now on.
      onTestFinished(Stopwatch.replace(() => 0))
      yield* TestClock.adjust("2 minutes")
      subprocess.kill("SIGCONT")
      expect((yield* Fiber.join(starting)).isRunning()).toBe(true)
    })
  )

  it.effect("may take most of a minute while it makes progress", () =>
    Effect.gen(function* () {
      const { subprocess, starting } = yield* startSuspended
      // The counters change every four seconds, which is just often enough.
      let reads = 0
      fakeCounters(() => `${Math.floor(reads++ / 4)}`)
      yield* TestClock.adjust("59 seconds")
      subprocess.kill("SIGCONT")
      expect((yield* Fiber.join(starting)).isRunning()).toBe(true)
    })
  )

  it.effect("is killed after a minute, and no sooner, if the system does not report its progress", () =>
    Effect.gen(function* () {
      const { subprocess, starting } = yield* startSuspended
      const kill = vi.spyOn(subprocess, "kill")
      fakeCounters(() => assert.fail("there is no /proc"))
      yield* TestClock.adjust("59 seconds")
      expect(kill).not.toHaveBeenCalled()
      yield* TestClock.adjust("1 second")
      expect((yield* Effect.flip(Fiber.join(starting))).message).toContain("hung at its start")
    })
  )
})
