/** A stopped process stands in for a child that hangs at its start. Virtual time sets the limits. */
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

const startStopped = Effect.gen(function* () {
  const clock = yield* Clock.Clock
  onTestFinished(Stopwatch.replace(() => clock.currentTimeMillisUnsafe()))
  const spawn = vi.spyOn(NodeChildProcess, "spawn")
  onTestFinished(() => spawn.mockRestore())
  const starting = yield* Effect.forkChild(Child.start, { startImmediately: true })
  const [result] = spawn.mock.results
  assert(result?.type === "return")
  const started = result.value
  started.kill("SIGSTOP")
  const isStopped = () => NodeFs.readFileSync(`/proc/${started.pid}/stat`, "utf8").includes(") T ")
  yield* Effect.promise(() => vi.waitUntil(isStopped, { timeout: 60_000 }))
  return { started, starting }
})

const reportUsage = (read: () => string) => {
  const spy = vi.spyOn(NodeFs, "readFileSync").mockImplementation(read)
  onTestFinished(() => spy.mockRestore())
}

describe.runIf(process.platform === "linux")("a child that has not started yet", () => {
  it.effect("is killed after five seconds without progress", () =>
    Effect.gen(function* () {
      const { started, starting } = yield* startStopped
      yield* TestClock.adjust("7 seconds")
      expect((yield* Effect.flip(Fiber.join(starting))).message).toContain("hung at its start")
      expect(Children.isRunning(started.pid!)).toBe(false)
    })
  )

  it.effect("is not killed by a TestClock that runs ahead of the real time", () =>
    Effect.gen(function* () {
      const { started, starting } = yield* startStopped
      onTestFinished(Stopwatch.replace(() => 0))
      yield* TestClock.adjust("2 minutes")
      started.kill("SIGCONT")
      expect((yield* Fiber.join(starting)).isRunning()).toBe(true)
    })
  )

  it.effect("may take most of a minute while it makes progress", () =>
    Effect.gen(function* () {
      const { started, starting } = yield* startStopped
      let reads = 0
      reportUsage(() => `${Math.floor(reads++ / 4)}`)
      yield* TestClock.adjust("59 seconds")
      started.kill("SIGCONT")
      expect((yield* Fiber.join(starting)).isRunning()).toBe(true)
    })
  )

  it.effect("is killed after a minute, and no sooner, if the system does not report its progress", () =>
    Effect.gen(function* () {
      const { started, starting } = yield* startStopped
      const kill = vi.spyOn(started, "kill")
      reportUsage(() => assert.fail("there is no /proc"))
      yield* TestClock.adjust("59 seconds")
      expect(kill).not.toHaveBeenCalled()
      yield* TestClock.adjust("1 second")
      expect((yield* Effect.flip(Fiber.join(starting))).message).toContain("hung at its start")
    })
  )
})
