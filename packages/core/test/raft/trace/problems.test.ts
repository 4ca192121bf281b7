/** What the core reports to the node's list of problems. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as CrashLoop from "../../../src/internal/raft/peers/CrashLoop.ts"
import * as Refusals from "../../../src/internal/raft/trace/Refusals.ts"
import * as Slowness from "../../../src/internal/raft/trace/Slowness.ts"
import * as Problems from "../../../src/internal/util/Problems.ts"

const make = (withoutCpuWait = (millis: number) => millis) => {
  const lines: Array<string> = []
  const problems: Array<Problems.Problem> = []
  const run = <A>(effect: Effect.Effect<A>) =>
    effect.pipe(
      Effect.provideService(
        Logger.CurrentLoggers,
        new Set([Logger.make(({ message }) => lines.push(String(message)))])
      ),
      Effect.provideService(Problems.Current, {
        add: (it) => problems.push(it),
        current: () => [],
        withoutCpuWait
      }),
      Effect.runSync
    )
  return { lines, problems, run, texts: () => problems.map(({ text }) => text).join("\n") }
}

it("a crash loop is three restarts of the same peer within ten minutes", () => {
  const { problems, run, texts } = make()
  let minute = 0
  const onRestart = CrashLoop.make(() => minute * 60_000, run)
  const restart = (peer: string, at: number) => {
    minute = at
    onRestart(NodeId.make(peer))
  }
  for (const at of [0, 5, 11]) for (const peer of ["n2", "n3"]) restart(peer, at)
  assert.isEmpty(problems)
  restart("n2", 12)
  assert.match(texts(), /^n2 has restarted 3 times in 10 minutes\.[^\n]*$/)
})

it("a slow disk is reported each time and logged once, unless the process has lacked CPU time", () => {
  const [healthy, starved] = [make(), make(() => 10)]
  for (const { run } of [healthy, starved]) {
    const check = Slowness.makeWarnings(500, () => 0)
    for (const millis of [300, 249, 400]) run(check(millis))
  }
  assert.deepStrictEqual(healthy.texts().match(/\d+ ms/g), ["300 ms", "400 ms"])
  assert.deepStrictEqual([healthy.lines.length, starved.lines, starved.problems], [1, [], []])
})

it("a much longer stall is logged although a shorter one has just been", () => {
  const { lines, run } = make()
  const check = Slowness.makeWarnings(500, () => 0)
  for (const millis of [300, 400, 20_000]) run(check(millis))
  assert.deepStrictEqual(lines.join().match(/\d+ ms/g), ["300 ms", "20000 ms"])
})

it("the warning about a pause names a leader's task that has run since the last check", () => {
  const { problems, run } = make()
  let pausedMillis = 0
  const check = Slowness.makeWarnings(500, () => (pausedMillis += 300))
  run(Slowness.asLeaderTask("planner", check(0)))
  run(check(0))
  run(check(0))
  const named = problems.map(({ text }) => text.includes("A leader's task was running: planner."))
  assert.deepStrictEqual(named, [true, true, false])
})

it("shed calls are blamed on the CPU only if the process has lacked it", () => {
  const [healthy, starved] = [make(), make(() => 10)]
  for (const { run } of [healthy, starved]) {
    const count = run(Refusals.make(() => 0, run))
    count({ kind: "QueueTimeout", bound: "queryWaitMillis", limit: 2000 }, 1, () => "Too many queries")
  }
  assert.match(healthy.texts(), /^Overloaded: 1 call was abandoned .*\. Too many queries$/)
  assert.match(
    starved.texts(),
    /^Overloaded: 1 call was abandoned .*\. This process gets too little CPU time/
  )
  assert.isTrue(healthy.problems[0]!.isLoad)
})

it("a caller who exceeds its own quota is logged, but adds no problem", () => {
  const { lines, problems, run } = make()
  run(Refusals.make(() => 0, run))({ kind: "CallerQuota", bound: "idempotencyKeys", limit: 10 })
  assert.deepStrictEqual([lines.length, problems], [1, []])
})
