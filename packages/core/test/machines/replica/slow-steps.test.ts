import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Caller from "../../../src/Caller.ts"
import * as Authorization from "../../../src/internal/machines/definition/Authorization.ts"
import * as CallerLoad from "../../../src/internal/machines/model/CallerLoad.ts"
import { lastHandler } from "../../../src/internal/machines/model/Handler.ts"
import * as Replica from "../../../src/internal/machines/replica/Replica.ts"
import * as SlowSteps from "../../../src/internal/machines/replica/SlowSteps.ts"
import * as Problems from "../../../src/internal/util/Problems.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: {},
  queries: { Get: { success: Schema.Int, read: (state) => state } }
}) {}
const { machine } = Counter.internals

/** Each step takes `stepMillis()`, and the limit is 100 ms. */
const make = ({ stepMillis = (): number => 200, withoutCpuWait = (millis: number) => millis } = {}) => {
  const warnings: Array<string> = []
  const callers: Array<unknown> = []
  const problems: Array<Problems.Problem> = []
  const logger = Logger.make(({ fiber, message }) => {
    warnings.push(String(message))
    callers.push(fiber.getRef(References.CurrentLogAnnotations)["caller"])
  })
  const provide = (effect: Effect.Effect<void>) =>
    effect.pipe(
      Effect.provideService(Logger.CurrentLoggers, new Set([logger])),
      Effect.provideService(Problems.Current, {
        add: (it) => problems.push(it),
        current: () => [],
        withoutCpuWait
      })
    )
  let nowMillis = 0
  const { time } = SlowSteps.make(
    500,
    () => (nowMillis += stepMillis()),
    (effect) => Effect.runSync(provide(effect))
  )
  const ask = (meta: { readonly caller: Caller.Caller }) =>
    time("a read", () => machine.runQuery(0, { _tag: "Get" }, meta))
  return { ask, callers, problems, provide, time, warnings }
}

it("the warning about a slow step advises less work only if the step is the application's", () => {
  const { time, warnings } = make()
  const backend = Replica.makeBackend(SlowSteps.timed(machine, time))
  backend.digest()
  time("a cold read", () => (lastHandler.diskMillis += 150))
  time("a read", () => {})
  assert.match(warnings[0]!, /^test.Counter: a digest step blocked .* more CPU time, .* very large Record/)
  assert.match(warnings[1]!, /^a cold read blocked .*: it was reading rows from the disk/)
  assert.match(warnings[2]!, /^a read blocked .*: do less work in it, or raise electionTimeout$/)
})

it("the log names the caller of a slow handler once, and each report leaves it out", () => {
  const { ask, callers, problems, time } = make()
  ask({ caller: Caller.web("alice") })
  ask({ caller: Caller.web("alice") })
  time("a step without a handler", () => {})
  assert.deepStrictEqual(callers, ["web:alice", undefined])
  assert.deepStrictEqual(
    problems.map(({ topic }) => topic),
    ["test/Counter: Get", "test/Counter: Get", "a step without a handler"]
  )
  assert.notInclude(JSON.stringify(problems), "alice")
})

it("a single step is shown only if it has lasted for an election timeout", () => {
  const mustRecur = [499, 500].map((millis) => {
    const { problems, time } = make({ stepMillis: () => millis })
    time("a read", () => {})
    return problems[0]!.mustRecur
  })
  assert.deepStrictEqual(mustRecur, [true, false])
})

it("the caller of a shared live query is not read", () => {
  const { ask, callers } = make()
  ask({
    get caller(): never {
      return assert.fail("reading it would end the sharing")
    }
  })
  assert.deepStrictEqual(callers, [undefined])
})

it("a step is blamed only if it would have been slow with enough CPU time", () => {
  for (const [ownMillis, count] of [
    [99, 0],
    [100, 1]
  ] as const) {
    const { problems, time, warnings } = make({ withoutCpuWait: () => ownMillis })
    time("a read", () => {})
    assert.deepStrictEqual([warnings.length, problems.length], [count, count])
  }
})

it.effect("the busiest caller is the one whose calls take longest, and is measured only on demand", () =>
  Effect.gen(function* () {
    let millis = 50
    const { ask, provide, warnings } = make({ stepMillis: () => millis })
    ask({ caller: Caller.web("earlier") })
    const measuring = yield* Effect.forkChild(provide(CallerLoad.logBusiest), { startImmediately: true })
    millis = 1
    for (let call = 0; call < 10; call++) ask({ caller: Caller.web("many") })
    millis = 30
    ask({ caller: Caller.web("expensive") })
    yield* TestClock.adjust("1 second")
    yield* Fiber.join(measuring)
    assert.deepStrictEqual(warnings, [
      "Calls took 40 ms of the last second. Of that, 75 % came from web:expensive, and 25 % came from web:many"
    ])
    assert.isFalse(CallerLoad.isMeasuring())
  })
)

it.effect.each([
  { count: 500, said: /^Calls took 50 ms .* 100 % came from web:alice$/ },
  { count: 10, said: /^Calls took 1 ms of the last second, so the load has ended or is elsewhere/ }
])("a node that only receives commands blames their caller only for many: $count", ({ count, said }) =>
  Effect.gen(function* () {
    const { provide, warnings } = make()
    const measuring = yield* Effect.forkChild(provide(CallerLoad.logBusiest), { startImmediately: true })
    const applied = Replica.make(machine).view()
    for (let call = 0; call < count; call++)
      Authorization.checkProposal(machine, applied, Caller.web("alice"), () => ({ _tag: "Get" }))
    yield* TestClock.adjust("1 second")
    yield* Fiber.join(measuring)
    assert.match(warnings.join(), said)
  })
)
