/**
 * Tests how `effect-raft sim` uses worker threads, and its progress line. A _run_ is the simulation of one
 * cluster with one seed, and `--jobs` is the number of runs that may execute concurrently.
 *
 * The threads are real. The CLI runs in the test's process, except in the test of the progress line.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { run as runProcess, scenario } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"

/** The output without what depends on real time: the duration ("in 1.2 s:"), and the line with the rates. */
const withoutTimings = (outputLines: ReadonlyArray<unknown>): string =>
  outputLines
    .join("\n")
    .replace(/ in .* s:/, "")
    .replace(/^.*runs\/s.*$/m, "")

/** Counts the worker threads that this process starts from now on, until the Scope closes. */
const countThreads = Effect.gen(function* () {
  const threads = { started: 0 }
  const onWorker = () => {
    threads.started += 1
  }
  yield* Effect.acquireRelease(
    Effect.sync(() => process.on("worker", onWorker)),
    () => Effect.sync(() => process.off("worker", onWorker))
  )
  return threads
})

scenario("a simulation has the same result on two threads as on one", () =>
  Effect.gen(function* () {
    const simulate = (jobs: number) =>
      InProcess.run(["sim", "--seed", "5", "--runs", "4", "--duration", "2s", "--jobs", String(jobs)])
    const oneThread = yield* simulate(1)
    const twoThreads = yield* simulate(2)
    expect([oneThread.code, twoThreads.code]).toEqual([0, 0])
    expect(oneThread.outputLines.join()).toContain("4 runs")
    expect(withoutTimings(twoThreads.outputLines)).toBe(withoutTimings(oneThread.outputLines))
  })
)

scenario("a single run starts no worker thread, even if --jobs allows many", () =>
  Effect.gen(function* () {
    const threads = yield* countThreads
    const ended = yield* InProcess.run(["sim", "--runs", "1", "--duration", "1s", "--jobs", "64"])
    expect(ended.code).toBe(0)
    expect(ended.outputLines.join()).toContain("1 runs")
    // There are never more jobs than runs, and a single job uses the CLI's own thread.
    expect(threads.started).toBe(0)
  })
)

scenario("at a terminal, the progress line is erased when the runs have ended", () =>
  Effect.gen(function* () {
    // This module makes the CLI take its standard error for a terminal.
    const preload = "data:text/javascript,process.stderr.isTTY = true"
    const { stderr } = yield* runProcess(["sim", "--runs", "1", "--duration", "1s"], "", { preload })

    // The line is erased twice: before the progress of the only run is drawn, and at the very end.
    const eraseLine = "\r\u001B[K"
    const textsAroundErasures = stderr.split(eraseLine)
    expect(textsAroundErasures).toHaveLength(3)
    expect(textsAroundErasures.at(-1)).toBe("")
  })
)
