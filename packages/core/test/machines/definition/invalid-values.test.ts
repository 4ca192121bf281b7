/**
 * Tests what happens with values that the types of a state machine allow, but that a node could not encode or
 * decode. Such a value must stay out of the log and the snapshots, because every node would fail to read it.
 * The last tests are about handlers that throw or overflow the stack.
 *
 * The tests use real nodes, in a test cluster or in `layerMemory`.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { type RaftError, specificOf } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

interface List {
  readonly next: List | null
}
const List: Schema.Codec<List> = Schema.Struct({
  next: Schema.NullOr(Schema.suspend((): Schema.Codec<List> => List))
})

const nested = (levels: number): List => {
  let list: List = { next: null }
  for (let i = 0; i < levels; i++) list = { next: list }
  return list
}

/** More than the 512 levels of nesting that Effect's binary decoder reads. */
const tooManyLevels = 600

/** Has a command for each kind of invalid value. `Add` counts its calls, and `Nest` deepens the state. */
class Values extends StateMachine.Service<Values>()("test/Values", {
  state: Schema.Struct({ count: Schema.Int, list: List, last: Schema.Unknown }),
  initial: { count: 0, list: { next: null }, last: null },
  commands: {
    Add: { apply: (state) => ({ state: { ...state, count: state.count + 1 } }) },
    Nest: { apply: (state) => ({ state: { ...state, list: { next: state.list } } }) },
    Put: {
      payload: { record: Schema.Record(Schema.String, Schema.Int) },
      apply: (state) => ({ state })
    },
    Set: { payload: { list: List }, apply: (state, { list }) => ({ state: { ...state, list } }) },
    Keep: {
      payload: { id: Schema.String, more: Schema.Int.pipe(Schema.withConstructorDefault(Effect.succeed(1))) },
      apply: (state, payload) => ({ state: { ...state, last: payload } })
    }
  },
  queries: { Count: { success: Schema.Finite, read: ({ count }) => count } }
}) {}

interface InvalidCall {
  readonly what: string
  readonly call: (
    values: Values["Service"],
    options: StateMachine.CommandOptions
  ) => Effect.Effect<unknown, RaftError>
  readonly expectedReason: "InvalidCommand" | "InvalidArgument"
}

const undecodableCalls: ReadonlyArray<InvalidCall> = [
  {
    what: "a value that is nested too deeply",
    call: (values, options) => values.Set({ list: nested(tooManyLevels) }, options),
    expectedReason: "InvalidCommand"
  },
  {
    what: "different keys with the same bytes",
    // UTF-8 cannot represent half of a surrogate pair, so both keys become the replacement character.
    call: (values, options) => values.Put({ record: { "\ud83d": 1, "\ud83c": 2 } }, options),
    expectedReason: "InvalidCommand"
  },
  {
    what: "a field of the wrong type",
    // @ts-expect-error The id must be a string, but a caller in JavaScript can pass anything.
    call: (values, options) => values.Keep({ id: 1 }, options),
    expectedReason: "InvalidCommand"
  }
]

/** A fencing token is a term, so it must be a positive integer. */
const callsWithInvalidTokens: ReadonlyArray<InvalidCall> = [
  {
    what: "a fencing token that is not a whole number",
    call: (values, options) => values.Add({}, { ...options, token: 1.5 }),
    expectedReason: "InvalidArgument"
  },
  {
    what: "the fencing token 0",
    call: (values, options) => values.Add({}, { ...options, token: 0 }),
    expectedReason: "InvalidArgument"
  }
]

describe("a command that no node could read later", () => {
  it.effect.each([...callsWithInvalidTokens, ...undecodableCalls])(
    "is rejected before it enters the log, however it is sent: $what",
    ({ call, expectedReason }) =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Values, { size: 3, seed: "1" })
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        const paths = {
          leader: cluster.at(Values, leader),
          follower: cluster.at(Values, follower),
          client: cluster.client(Values),
          remote: cluster.remote(Values, follower)
        }
        const lastIndex = Effect.map(cluster.node(leader).status, (status) => status.lastIndex)

        // The first call on each path may open a session, which adds an entry. Get that out of the way.
        for (const values of Object.values(paths)) yield* cluster.drive(values.Add({}, { exactlyOnce: true }))
        const lastIndexBefore = yield* lastIndex

        for (const [path, values] of Object.entries(paths)) {
          for (const exactlyOnce of [true, false]) {
            const error = yield* cluster.drive(Effect.flip(call(values, { exactlyOnce })))
            assert.strictEqual(
              specificOf(error.reason)._tag,
              expectedReason,
              `${path}, exactlyOnce: ${exactlyOnce}`
            )
          }
        }
        assert.strictEqual(yield* lastIndex, lastIndexBefore)

        // The cluster still works. It has applied an `Add` for each of the four paths, and now a fifth.
        yield* cluster.client(Values).Add()
        assert.strictEqual((yield* cluster.client(Values).state()).count, 5)
      })
  )

  it.effect.each(undecodableCalls)("is rejected by layerMemory too: $what", ({ call, expectedReason }) =>
    Effect.gen(function* () {
      const error = yield* Effect.flip(call(yield* Values, {}))
      assert.strictEqual(specificOf(error.reason)._tag, expectedReason)
    }).pipe(Effect.provide(Values.layerMemory))
  )
})

/** `Halve` declares an integer as its reply, but halving 3 again and again never gives one. */
class Halves extends StateMachine.Service<Halves>()("test/Halves", {
  state: Schema.Finite,
  initial: 3,
  commands: { Halve: { success: Schema.Int, apply: (state) => ({ state: state / 2, success: state / 2 }) } }
}) {}

it.effect("a call at any node fails, although it was applied, if its reply does not match the Schema", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Halves, { size: 3, seed: "1" })
    yield* cluster.awaitLeader()
    // Calls through `at` have no session, so nothing needs to encode the reply in order to keep it.
    for (const nodeId of cluster.nodeIds) {
      const error = yield* cluster.drive(Effect.flip(cluster.at(Halves, nodeId).Halve()))
      assert.deepInclude(error.reason, { _tag: "CommandFailed", isApplied: true })
    }
  })
)

describe("a state machine", () => {
  if (includesSlow)
    it.effect("writes no snapshot that it could not read, and keeps its log instead", () =>
      Effect.gen(function* () {
        const config = { snapshotEveryEntries: 100, snapshotTrailingEntries: 0 }
        // `RaftTest.make` would fail the test at the command that makes the state invalid, so it isn't used.
        const cluster = yield* TestCluster.make(Values, { size: 1, seed: "1", config })
        for (let i = 0; i < tooManyLevels; i++) yield* cluster.at().Nest()
        yield* cluster.at().Add()

        // The node can come back with this state only by replaying its log.
        yield* cluster.restart(cluster.nodeIds[0]!)
        assert.deepInclude(yield* cluster.read((state) => state), { count: 1 })
      })
    )

  it.effect("passes a handler the payload with its defaults filled in, and without any other field", () =>
    Effect.gen(function* () {
      const values = yield* Values
      yield* values.Keep({ id: "a" })
      assert.deepStrictEqual((yield* values.state()).last, { id: "a", more: 1 })
    }).pipe(Effect.provide(Values.layerMemory))
  )

  it.effect("fails its live queries when its node is killed", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Values, { size: 3, seed: "1" })
      const [n1] = cluster.nodeIds
      const changes = yield* Effect.forkChild(Stream.runDrain(cluster.at(Values, n1!).Count.changes()))
      yield* cluster.advance("1 second")
      yield* cluster.kill(n1!)
      assert.isTrue(Exit.isFailure(yield* cluster.drive(Fiber.await(changes))))
    })
  )
})

describe("a handler with a bug", () => {
  /** Recurses until the stack overflows. */
  const descend = (depth: number): number => descend(depth + 1) + 1

  /** Both of its handlers overflow the stack. */
  class Recursive extends StateMachine.Service<Recursive>()("test/Recursive", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Descend: {
        apply: (state) => ({ state: descend(state) })
      },
      /** Overflows inside the library's `meta.schedule`, which calls the getter. */
      Plan: {
        apply: (state, _, meta) => {
          const options = {
            get after() {
              return descend(state)
            }
          }
          meta.schedule("Descend", {}, options)
          return { state }
        }
      }
    }
  }) {}

  it.effect.each(["Descend", "Plan"] as const)(
    "a handler that recurses without end (%s) stops the node, and the error says why and what to do",
    (command) =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Recursive, { size: 1, seed: "1" })
        const [nodeId] = cluster.nodeIds
        yield* cluster.expectFailure("MachineFailure")
        yield* Effect.ignore(cluster.at(Recursive, nodeId!)[command]())

        const { message } = yield* Effect.flip(cluster.node(nodeId!).failure)
        assert.match(
          message,
          new RegExp(`the handler of ${command} ran out of stack .* other nodes may have applied the command`)
        )
        assert.include(message, "start all nodes with the fixed binary")
      })
  )

  class FirstVersion extends StateMachine.Service<FirstVersion>()("test/Versions", {
    state: Schema.String,
    initial: "old",
    commands: {}
  }) {}

  class NewestVersion extends StateMachine.Service<NewestVersion>()("test/Versions", {
    state: Schema.String,
    previous: FirstVersion,
    migrate: () => "new",
    commands: {
      Append: { apply: (text) => ({ state: `${text}!` }) },
      Fail: {
        apply: () => {
          throw new Error("a mistake")
        }
      }
    }
  }) {}

  it.effect(
    "layerMemory runs the newest version, and fails a command whose handler throws as a node does",
    () =>
      Effect.gen(function* () {
        const machine = yield* NewestVersion
        yield* machine.Append()
        const error = yield* Effect.flip(machine.Fail())
        assert.strictEqual(error.reason._tag, "CommandFailed")
        assert.strictEqual(yield* machine.state(), "new!")
      }).pipe(Effect.provide(NewestVersion.layerMemory))
  )
})
