/** The output of `effect-raft sim`, which does not depend on the number of threads. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { run as runProcess, scenario } from "../../../../tests/support/Command.ts"
import { run } from "../../../../tests/support/InProcess.ts"

/** The output without the rates, which depend on real time. */
const figuresOf = (outputLines: ReadonlyArray<unknown>): string =>
  outputLines
    .join("\n")
    .replace(/ in .* s:/, "")
    .replace(/^.*runs\/s.*$/m, "")

scenario("a simulation has the same result on two threads as on one", () =>
  Effect.gen(function* () {
    const simulate = (jobs: number) =>
      run(["sim", "--seed", "5", "--runs", "4", "--duration", "2s", "--jobs", String(jobs)])
    const alone = yield* simulate(1)
    const together = yield* simulate(2)
    expect([alone.code, together.code]).toEqual([0, 0])
    expect(alone.outputLines.join()).toContain("4 runs")
    expect(figuresOf(together.outputLines)).toBe(figuresOf(alone.outputLines))
  })
)

scenario("there are never more threads than runs", () =>
  Effect.gen(function* () {
    const ended = yield* run(["sim", "--runs", "1", "--duration", "1s", "--jobs", "64"])
    expect(ended.code).toBe(0)
    expect(ended.outputLines.join()).toContain("1 runs")
  })
)

scenario("at a terminal, the progress line is erased when the runs have ended", () =>
  Effect.gen(function* () {
    const preload = "data:text/javascript,process.stderr.isTTY = true"
    const { stderr } = yield* runProcess(["sim", "--runs", "1", "--duration", "1s"], "", { preload })
    const drawings = stderr.split("\r\u001B[K")
    expect(drawings).toHaveLength(3)
    expect(drawings.at(-1)).toBe("")
  })
)
