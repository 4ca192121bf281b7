import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { lastHandler } from "../../../src/internal/machines/model/Handler.ts"
import * as Replica from "../../../src/internal/machines/replica/Replica.ts"
import * as SlowSteps from "../../../src/internal/machines/replica/SlowSteps.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: {}
}) {}

it("the warning about a slow step advises less work only if the step is the application's", () => {
  const warnings: Array<string> = []
  let nowMillis = 0
  const { time } = SlowSteps.make(
    500,
    () => (nowMillis += 200),
    (warning) => warnings.push(warning)
  )
  const backend = Replica.makeBackend(SlowSteps.timed(Counter.internals.machine, time))
  backend.digest()
  time("a cold read", () => (lastHandler.diskMillis += 150))
  time("a read", () => {})
  assert.match(warnings[0]!, /^test.Counter: a digest step blocked .* more CPU time, .* very large Record/)
  assert.match(warnings[1]!, /^a cold read blocked .*: it was reading rows from the disk/)
  assert.match(warnings[2]!, /^a read blocked .*: do less work in it, or raise electionTimeout$/)
})
