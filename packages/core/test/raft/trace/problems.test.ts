/**
 * Tests which _problems_ the core reports, and which of them it logs. A problem is a sentence in a node's
 * status about what is wrong right now, such as a slow disk. The reporters (`CrashLoop`, `Slowness` and
 * `Refusals`) are real. The list of problems is a fake that records each report, and the tests supply all
 * times.
 *
 * A process is _starved_ if it spends most of its time waiting for a CPU core. That makes its disk and its
 * queries seem slow, so the reporters must not blame those.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as CrashLoop from "../../../src/internal/raft/peers/CrashLoop.ts"
import * as Refusals from "../../../src/internal/raft/trace/Refusals.ts"
import * as Slowness from "../../../src/internal/raft/trace/Slowness.ts"
import * as Problems from "../../../src/internal/util/Problems.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"

/**
 * A process in which reporters can `run`. `problems` and `lines` record what they report and log, and `texts`
 * returns the problems' texts, one on each line. `withoutCpuWait` says how long a delay would have been if
 * the process had never had to wait for a core.
 */
const makeProcess = (withoutCpuWait = (millis: number) => millis) => {
  const logs = LogCapture.make()
  const problems: Array<Problems.Problem> = []
  const run = <A>(effect: Effect.Effect<A>) =>
    effect.pipe(
      Effect.provide(logs.layer),
      Effect.provideService(Problems.Current, {
        add: (problem) => problems.push(problem),
        current: () => [],
        withoutCpuWait
      }),
      Effect.runSync
    )
  return { lines: logs.lines, problems, run, texts: () => problems.map(({ text }) => text).join("\n") }
}

/** A process in which all but 10 ms of each delay were spent waiting for a core. */
const makeStarvedProcess = () => makeProcess(() => 10)

/** `Slowness` warns of a write or a pause that takes at least half of this, which is 250 ms. */
const electionTimeoutMillis = 500
const neverPaused = () => 0
const stoppedClock = () => 0

it("a peer is reported when it has restarted three times within ten minutes", () => {
  const { problems, run, texts } = makeProcess()
  let nowMinutes = 0
  const onRestart = CrashLoop.make(() => nowMinutes * 60_000, run)
  const restart = (peer: string, minute: number) => {
    nowMinutes = minute
    onRestart(NodeId.make(peer))
  }

  // Each peer's three restarts span eleven minutes, and those of different peers don't add up.
  for (const minute of [0, 5, 11]) for (const peer of ["n2", "n3"]) restart(peer, minute)
  assert.isEmpty(problems)

  restart("n2", 12)
  // The pattern matches only a single line, and so a single problem.
  assert.match(texts(), /^n2 has restarted 3 times in 10 minutes\.[^\n]*$/)
})

it("a slow disk is reported each time and logged once, unless the process is starved", () => {
  const healthy = makeProcess()
  const starved = makeStarvedProcess()
  for (const { run } of [healthy, starved]) {
    const check = Slowness.makeWarnings(electionTimeoutMillis, neverPaused)
    for (const writeMillis of [300, 249, 400]) run(check(writeMillis))
  }
  assert.deepStrictEqual(healthy.texts().match(/\d+ ms/g), ["300 ms", "400 ms"])
  assert.lengthOf(healthy.lines, 1)
  assert.isEmpty(starved.lines)
  assert.isEmpty(starved.problems)
})

it("after a slow write has been logged, a similar one is not logged, but a much slower one is", () => {
  const { lines, run } = makeProcess()
  const check = Slowness.makeWarnings(electionTimeoutMillis, neverPaused)
  for (const writeMillis of [300, 400, 20_000]) run(check(writeMillis))
  assert.deepStrictEqual(lines.join().match(/\d+ ms/g), ["300 ms", "20000 ms"])
})

// A _leader's task_ is application code that runs while its node leads, and so may block the event loop.
it("the warning about a pause of the process names a leader's task that has run since the last check", () => {
  const { problems, run } = makeProcess()
  // Every check finds that the process has been paused for another 300 ms.
  let pausedMillis = 0
  const check = Slowness.makeWarnings(electionTimeoutMillis, () => {
    pausedMillis += 300
    return pausedMillis
  })
  // The task is running during the first check, and ends between the first and the second.
  run(Slowness.asLeaderTask("planner", check(0)))
  run(check(0))
  run(check(0))
  const namesTask = problems.map(({ text }) => text.includes("A leader's task was running: planner."))
  assert.deepStrictEqual(namesTask, [true, true, false])
})

it("a call that times out in a queue is blamed on the CPU if the process is starved, and otherwise on the load", () => {
  const healthy = makeProcess()
  const starved = makeStarvedProcess()
  for (const { run } of [healthy, starved]) {
    const countRefusals = run(Refusals.make(stoppedClock, run))
    countRefusals(
      { kind: "QueueTimeout", bound: "queryWaitMillis", limit: 2000 },
      1,
      () => "Too many queries"
    )
  }
  assert.match(healthy.texts(), /^Overloaded: 1 call was abandoned .*\. Too many queries$/)
  assert.match(
    starved.texts(),
    /^Overloaded: 1 call was abandoned .*\. This process gets too little CPU time/
  )
  assert.isTrue(healthy.problems[0]!.isLoad)
})

it("a caller who exceeds its own quota is logged, but not reported as a problem of the node", () => {
  const { lines, problems, run } = makeProcess()
  const countRefusals = run(Refusals.make(stoppedClock, run))
  countRefusals({ kind: "CallerQuota", bound: "idempotencyKeys", limit: 10 })
  assert.lengthOf(lines, 1)
  assert.isEmpty(problems)
})
