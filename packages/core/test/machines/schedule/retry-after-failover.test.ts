/**
 * What a new leader does with jobs that were told to wait. `lanes.slow.test.ts` tests `RetryAfter` under one
 * leader.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"

const payload = { behavior: Schema.Literals(["asksToWait", "hangs"]) }

class Calls extends StateMachine.Service<Calls>()("test/Calls", {
  state: Schema.Struct({}),
  initial: {},
  jobs: { Call: { payload } },
  commands: {
    Add: {
      payload,
      apply: (state, { behavior }, meta) => {
        meta.schedule("Call", { behavior })
        return { state }
      }
    }
  }
}) {}

/** Starts a node that runs one job at a time. `attempts` gets the number of each call of the handler. */
const start = Effect.fnUntraced(function* (after: Duration.Input) {
  const attempts = { asksToWait: [] as Array<number>, hangs: [] as Array<number> }
  const app = Calls.layerJobs(
    {
      Call: ({ behavior }, { attempt }) => {
        attempts[behavior].push(attempt)
        if (behavior === "hangs") return Effect.never
        return Effect.fail(new StateMachine.RetryAfter({ message: "429", after }))
      }
    },
    { concurrency: 1 }
  )
  const cluster = yield* RaftTest.make(Calls, { app, size: 1 })
  const crashLeader = Effect.gen(function* () {
    yield* cluster.advance("5 seconds")
    const leader = yield* cluster.awaitLeader()
    yield* cluster.kill(leader)
    yield* cluster.start(leader)
    yield* cluster.advance("5 seconds")
  })
  return { attempts, calls: cluster.client(Calls), crashLeader }
})

it.effect.each([
  { after: "9 minutes", result: "runs the job at once, as the same attempt", expected: [1, 1] },
  { after: "11 minutes", result: "keeps waiting", expected: [1] }
] as const)("during a wait of $after, a new leader $result", ({ after, expected }) =>
  Effect.gen(function* () {
    const { attempts, calls, crashLeader } = yield* start(after)
    yield* calls.Add({ behavior: "asksToWait" })
    yield* crashLeader
    assert.deepStrictEqual(attempts.asksToWait, [...expected])
  })
)

it.effect("an older job that waits does not hide one that crashes leaders", () =>
  Effect.gen(function* () {
    const { attempts, calls, crashLeader } = yield* start("9 minutes")
    yield* calls.Add({ behavior: "asksToWait" })
    yield* calls.Add({ behavior: "hangs" })
    yield* crashLeader
    yield* crashLeader
    // The first start has no record. The second must have one, so that its crash counts as an attempt.
    assert.deepStrictEqual(attempts.hangs, [1, 1, 2])
  })
)
