/**
 * Runs the examples of docs/guides/machines/rolling-upgrade.md in simulated clusters of three nodes.
 * `cluster.deploy` restarts one node with another version of the state machine.
 *
 * The guide shows the code between each pair of `guide:` comments word for word, so change both together.
 */
import { readFileSync } from "node:fs"
import * as Guide from "./Guide.ts"

// Version 1 fixes the handler of version 0, which lets the total become negative.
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

// Version 2 changes the shape of the state, and adds a command.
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

// Version 1 once more, as it is written after version 0 has been deleted from the source.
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

it.effect(
  "a fixed handler affects only new commands, also after the old version is deleted from the source",
  () =>
    Effect.gen(function* () {
      // The handler of version 0 makes the total negative.
      const cluster = yield* RaftTest.make(CounterV1, { startWith: CounterV0 })
      yield* cluster.client(CounterV1).Add({ by: -5 })

      // Neither upgrade may run that command again with the fixed handler, which would give 0. The pause lets
      // the cluster switch to version 1 and take snapshots, after which it no longer needs version 0.
      for (const machine of [CounterV1, CounterAlone]) {
        for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, machine)
        yield* cluster.advance("2 seconds")
        assert.deepStrictEqual(yield* cluster.client(CounterV1).state(), { total: -5 })
      }

      // A new command gets the fixed handler.
      yield* cluster.client(CounterV1).Add({ by: -5 })
      assert.deepStrictEqual(yield* cluster.client(CounterV1).state(), { total: 0 })
    })
)

const guide = readFileSync(new URL("../../docs/guides/machines/rolling-upgrade.md", import.meta.url), "utf8")

it.effect(
  "a node refuses a state with a new field but no new version, with the message that the guide quotes",
  () =>
    Effect.gen(function* () {
      class WithNewField extends StateMachine.Service<WithNewField>()("app/Counter", {
        state: Schema.Struct({ total: Schema.Int, resets: Schema.Int }),
        initial: { total: 0, resets: 0 },
        commands: {}
      }) {}
      const cluster = yield* RaftTest.make(CounterV0)
      yield* cluster.client(CounterV0).Add({ by: 1 })
      const { message } = yield* Effect.flip(cluster.deploy("n1", WithNewField))
      assert.include(guide.replaceAll("\n", " "), message)
    })
)

it("the guide shows the examples exactly as they are in this file, and in the same order", () => {
  const regions = Guide.readRegions(import.meta.filename)
  assert.isNotEmpty(regions)
  assert.deepStrictEqual(Guide.readUnmarkedBlocks("docs/guides/machines/rolling-upgrade.md"), regions)
})
