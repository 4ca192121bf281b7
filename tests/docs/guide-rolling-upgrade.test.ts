/**
 * The examples of docs/guides/machines/rolling-upgrade.md. Its code blocks are copied from this file, and the
 * last test compares them.
 */
import { readFileSync } from "node:fs"

// guide: versions
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

class CounterV0 extends StateMachine.Service<CounterV0>()("app/Counter", {
  state: Schema.Struct({ total: Schema.Int }),
  initial: { total: 0 },
  commands: {
    Add: { payload: { by: Schema.Int }, apply: ({ total }, { by }) => ({ state: { total: total + by } }) }
  }
}) {}

class CounterV1 extends StateMachine.Service<CounterV1>()("app/Counter", {
  previous: CounterV0,
  commands: {
    Add: {
      payload: { by: Schema.Int },
      apply: ({ total }, { by }) => ({ state: { total: Math.max(0, total + by) } })
    }
  }
}) {}
// guide: end

// guide: state
class Counter extends StateMachine.Service<Counter>()("app/Counter", {
  previous: CounterV1,
  state: Schema.Struct({ current: Schema.Int, archived: Schema.Int }),
  migrate: ({ total }) => ({ current: total, archived: 0 }),
  commands: {
    Add: {
      payload: { by: Schema.Int },
      apply: (state, { by }) => ({ state: { ...state, current: Math.max(0, state.current + by) } })
    },
    Reset: { apply: ({ archived, current }) => ({ state: { current: 0, archived: archived + current } }) }
  }
}) {}
// guide: end

// guide: test
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"

it.effect("a rolling upgrade keeps the total", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { startWith: CounterV0 })
    for (const nodeId of cluster.nodeIds) {
      yield* cluster.client(Counter).Add({ by: 1 })
      yield* cluster.deploy(nodeId, Counter)
    }
    assert.deepStrictEqual(yield* cluster.client(Counter).state(), { current: 3, archived: 0 })
    yield* cluster.client(Counter).Reset()
    assert.deepStrictEqual(yield* cluster.client(Counter).state(), { current: 0, archived: 3 })
  })
)
// guide: end

// guide: deleted
class CounterAlone extends StateMachine.Service<CounterAlone>()("app/Counter", {
  version: 1,
  state: Schema.Struct({ total: Schema.Int }),
  initial: { total: 0 },
  commands: {
    Add: {
      payload: { by: Schema.Int },
      apply: ({ total }, { by }) => ({ state: { total: Math.max(0, total + by) } })
    }
  }
}) {}
// guide: end

it.effect("the handler is fixed by a short version, and then the first one is deleted", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(CounterV1, { startWith: CounterV0 })
    yield* cluster.client(CounterV1).Add({ by: -5 })
    for (const machine of [CounterV1, CounterAlone]) {
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, machine)
      yield* cluster.advance("2 seconds")
      assert.deepStrictEqual(yield* cluster.client(CounterV1).state(), { total: -5 })
    }
    yield* cluster.client(CounterV1).Add({ by: -5 })
    assert.deepStrictEqual(yield* cluster.client(CounterV1).state(), { total: 0 })
  })
)

const guide = readFileSync(new URL("../../docs/guides/machines/rolling-upgrade.md", import.meta.url), "utf8")

it.effect("the guide has the message for a field that is added without a new version", () =>
  Effect.gen(function* () {
    class Changed extends StateMachine.Service<Changed>()("app/Counter", {
      state: Schema.Struct({ total: Schema.Int, resets: Schema.Int }),
      initial: { total: 0, resets: 0 },
      commands: {}
    }) {}
    const cluster = yield* RaftTest.make(CounterV0)
    yield* cluster.client(CounterV0).Add({ by: 1 })
    const { message } = yield* Effect.flip(cluster.deploy("n1", Changed))
    assert.include(guide.replaceAll("\n", " "), message)
  })
)

it("the code blocks of the guide that name no example are those of this file", () => {
  const file = readFileSync(new URL(import.meta.url), "utf8")
  assert.deepStrictEqual(
    Array.from(guide.matchAll(/(?<!-->\n)^```ts\n([^]*?)^```/gm), ([, code]) => code),
    Array.from(file.matchAll(/^\/\/ guide: (?!end).*\n([^]*?)\/\/ guide: end/gm), ([, code]) => code)
  )
})
