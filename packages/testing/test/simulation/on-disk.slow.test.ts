/**
 * `simulateOnDisk` on a correct engine, and on engines with the mistakes that only a crash or a copy shows.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as RaftTest from "../../src/RaftTest.ts"
import * as TextEngine from "../support/TextEngine.ts"

const { service, workload } = TextEngine
const options = { duration: "6 seconds", size: 3, runs: 20 } as const

const failureOf = (simulation: Effect.Effect<RaftTest.Summary>) =>
  Effect.map(Effect.catchDefect(simulation, Effect.succeed), (failed) =>
    failed instanceof RaftTest.SimulationFailed ? failed : assert.fail(`it has not failed: ${String(failed)}`)
  )

it.effect("a correct engine passes, with crashes in each of its calls", () =>
  Effect.gen(function* () {
    const runs = Math.max(30, scaled(30))
    const { counters, operations } = yield* RaftTest.simulateOnDisk(TextEngine.layer(), service, workload, {
      duration: "8 seconds",
      runs
    })
    assert.isAbove(operations - counters.unknownOutcomes, runs * 30)
    for (const name of [
      "snapshotsTaken",
      "statesCopied",
      "statesInstalled",
      "pagesRead",
      "wipedDisks"
    ] as const)
      assert.isAbove(counters[name], 0, name)
    for (const name of ["crashesInApply", "crashesInFlush", "crashesInExport", "crashesInInstall"] as const)
      assert.isAtLeast(counters[name], 3, name)
  })
)

it.effect.each([
  ["does not flush", /^InvalidOptions: .*database is (empty|too old)/],
  ["stores the position apart", /^(Divergence|History|InvalidOptions): /],
  ["leaves its history out of an export", /^Divergence: .*data\["history\//],
  ["does not pin its export", /^(Divergence|History): /]
] as const)("an engine that $0 fails", ([mistake, expected]) =>
  Effect.gen(function* () {
    const { message, report } = yield* failureOf(
      RaftTest.simulateOnDisk(TextEngine.layer(mistake), service, workload, options)
    )
    assert.match(message, expected)
    // With the data of earlier runs on its disks, the shrunk run would fail at once and without a fault.
    // A slow follower needs no fault to get a copy.
    if (mistake.endsWith("export")) assert.isAbove(report.counters.statesInstalled, 0)
    else assert.match(message, /^ {2}at \d+ ms for/m)
    assert.isAbove(report.operations, 0)
  })
)

it.effect("with `observe`, the nodes are compared by what it reads, and not by their rows", () =>
  Effect.gen(function* () {
    const engine = TextEngine.layer("leaves its history out of an export")
    const texts = TextEngine.Texts.use((read) => read("k1"))
    yield* RaftTest.simulateOnDisk(engine, service, workload, { ...options, runs: 5, observe: texts })
    const observe = RaftTest.Disk.useSync(({ name }) => name)
    const { message } = yield* failureOf(
      RaftTest.simulateOnDisk(engine, service, workload, { ...options, faults: "none", observe })
    )
    assert.match(message, /^Divergence: .*data is "default-n\d-disk1"/)
  })
)

it.effect.each(["opens", "applies"] as const)(
  "an engine that waits for a promise when it $0 is told so",
  (when) =>
    Effect.gen(function* () {
      const promise = Effect.promise(() => Promise.resolve())
      const disk = Layer.effect(
        RaftTest.Disk,
        RaftTest.Disk.use((own) =>
          when === "opens"
            ? Effect.as(promise, own)
            : Effect.succeed({ ...own, write: (rows) => Effect.andThen(promise, own.write(rows)) })
        )
      )
      const { message } = yield* failureOf(
        RaftTest.simulateOnDisk(Layer.provide(TextEngine.layer(), disk), service, workload, {
          ...options,
          clients: 1,
          duration: "1 second",
          faults: "none"
        })
      )
      assert.match(message, /^Stuck: Your code is stuck waiting for a promise/)
    })
)
