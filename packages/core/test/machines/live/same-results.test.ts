/**
 * Tests that a live query of an in-memory state machine reuses its answer if its handler returns the same
 * result again, and that this never leaves a subscriber with a stale answer.
 *
 * There is no node. Each test modifies what the handler reads, and reports a change of the state by hand.
 */
import { assert, describe, it } from "@effect/vitest"
import { constVoid } from "effect/Function"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Caller from "../../../src/Caller.ts"
import { AccessDenied } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import type { Machine } from "../../../src/internal/machines/definition/Machine.ts"
import * as LiveQueries from "../../../src/internal/machines/live/LiveQueries.ts"
import { ResultCopy } from "../../../src/internal/machines/live/ResultCopy.ts"
import { AppliedState } from "../../../src/internal/machines/model/AppliedState.ts"

/** Subscribes Alice to the query `Get`. */
const subscribe = (machine: Machine, state: unknown) => {
  const applied = new AppliedState(state)
  let encodings = 0
  const encodeAnswer: Machine["encodeAnswer"] = (tag, result) => {
    encodings += 1
    return machine.encodeAnswer(tag, result)
  }
  const { watch } = LiveQueries.make({ ...machine, encodeAnswer }, applied)
  const { next } = watch(machine.query.encode({ _tag: "Get" }), Caller.web("alice"), constVoid)
  /** Reports a write, and returns what the subscriber gets, which is `undefined` if nothing has changed. */
  const afterWrite = (): unknown => {
    applied.change(applied.state, applied.index + 1)
    const outcome = next()
    return outcome instanceof Uint8Array ? machine.decodeAnswer("Get", outcome).value : outcome
  }
  return { afterWrite, applied, encodings: () => encodings }
}

/** Subscribes to a query whose handler is `read`. By default everybody may ask it. */
const follow = (
  success: Schema.Codec<unknown, unknown>,
  read: (caller: () => Caller.Caller) => unknown,
  allow = () => true
) => {
  class App extends StateMachine.Service<App>()("test/App", {
    state: Schema.Int,
    initial: 0,
    commands: {},
    queries: { Get: { success, allow, read: (_state, _payload, meta) => read(() => meta.caller) } }
  }) {}
  return subscribe(App.internals.machine, 0)
}

const Row = Schema.Struct({ count: Schema.Int })

describe("an unchanged result", () => {
  it.each([
    { kind: "shared", idOf: () => "anyone" },
    { kind: "personal", idOf: (caller: () => Caller.Caller) => caller().id }
  ])("is encoded only once by a $kind run", ({ idOf }) => {
    const success = Schema.Struct({ id: Schema.String, rows: Schema.Array(Schema.Option(Row)) })
    const { afterWrite, encodings } = follow(success, (caller) => ({
      id: idOf(caller),
      rows: [Option.some({ count: 1 }), Option.none()]
    }))
    assert.isDefined(afterWrite())
    assert.isUndefined(afterWrite())
    assert.strictEqual(encodings(), 1)
  })

  it.each([
    { kind: "a long string", success: Schema.String, result: "a".repeat(5000) },
    { kind: "a long array", success: Schema.Array(Schema.Int), result: Array.from({ length: 500 }, () => 1) }
  ])("is not copied if it is $kind, to save memory", ({ result, success }) => {
    const { afterWrite, encodings } = follow(success, () => result)
    assert.deepStrictEqual(afterWrite(), result)
    assert.isUndefined(afterWrite())
    assert.strictEqual(encodings(), 2)
  })
})

describe("a handler that returns the same object each time", () => {
  /** `modify` changes `result` in place, which must give a new answer. */
  const check = <A>(
    name: string,
    success: Schema.Codec<A, unknown>,
    result: A,
    modify: (result: A) => void
  ) =>
    it(`gives a new answer after a change of ${name}`, () => {
      const { afterWrite } = follow(success, () => result)
      assert.isDefined(afterWrite())
      assert.isUndefined(afterWrite())
      modify(result)
      assert.deepEqual(afterWrite(), result)
    })
  const increment = (row: typeof Row.Type) => Object.assign(row, { count: row.count + 1 })
  const Numbers = Schema.mutable(Schema.Array(Schema.Int))

  check("a field", Row, { count: 0 }, increment)
  check(
    "a deep field",
    Schema.Struct({ a: Schema.Array(Schema.Struct({ b: Schema.Option(Row) })) }),
    { a: [{ b: Option.some({ count: 0 }) }] },
    ({ a }) => increment(Option.getOrThrow(a[0]!.b))
  )
  check("an array that grows", Numbers, [1], (numbers) => numbers.push(2))
  check("an array that shrinks", Numbers, [1, 2], (numbers) => numbers.pop())
  check("a Date", Schema.Struct({ at: Schema.Date }), { at: new Date(0) }, ({ at }) => at.setTime(1))
  check("a typed array", Schema.Uint8Array, Uint8Array.of(0), (bytes) => bytes.fill(1))
  const map = new Map([[1, 1]])
  check("a Map", Schema.ReadonlyMap(Schema.Int, Schema.Int), map, () => map.set(1, 2))
})

describe("a subscriber gets a new answer", () => {
  it("if the result is a part of a mutable structure", () => {
    const state = { row: { count: 0 } }
    const structure: StateMachine.Structure<typeof state> = {
      snapshot: () => [],
      restore: () => ({ add: constVoid, finish: (current) => current })
    }
    class App extends StateMachine.Service<App>()("test/App", {
      state: structure,
      initial: () => state,
      commands: {},
      queries: { Get: { success: Row, allow: () => true, read: ({ row }) => row } }
    }) {}
    const { afterWrite } = subscribe(App.internals.machine, state)
    assert.deepStrictEqual(afterWrite(), { count: 0 })
    state.row.count = 1
    assert.deepStrictEqual(afterWrite(), { count: 1 })
  })

  it("if a hand-written codec returns bytes that are modified later", () => {
    const bytes = Uint8Array.of(0)
    const success = { encode: () => bytes, decode: (encoded: Uint8Array) => encoded[0]! }
    class App extends StateMachine.Service<App>()("test/App", {
      state: Schema.Int,
      initial: 0,
      commands: {},
      queries: { Get: { success: Schema.Int, codecs: { success }, allow: () => true, read: () => bytes[0]! } }
    }) {}
    const { afterWrite } = subscribe(App.internals.machine, 0)
    assert.strictEqual(afterWrite(), 0)
    bytes[0] = 1
    assert.strictEqual(afterWrite(), 1)
  })

  it("if only its permission has changed", () => {
    let isAllowed = true
    const allow = () => isAllowed
    const { afterWrite } = follow(Schema.Int, () => 1, allow)
    assert.strictEqual(afterWrite(), 1)
    isAllowed = false
    assert.instanceOf(afterWrite(), AccessDenied)
    isAllowed = true
    assert.strictEqual(afterWrite(), 1)
  })

  it("if the next version encodes the same result differently", () => {
    const Get = { success: Schema.Int, allow: () => true, read: () => 1 }
    class Old extends StateMachine.Service<Old>()("test/App", {
      state: Schema.Int,
      initial: 0,
      commands: {},
      queries: { Get }
    }) {}
    class New extends StateMachine.Service<New>()("test/App", {
      previous: Old,
      commands: {},
      queries: { Get }
    }) {}
    const { machine } = New.internals
    // This stands for a transformation in the new Schema, which leaves the method's signature as it is.
    const encodeAnswer: Machine["encodeAnswer"] = (tag) => machine.encodeAnswer(tag, 100)
    const { afterWrite, applied } = subscribe({ ...machine, encodeAnswer }, 0)
    assert.strictEqual(afterWrite(), 1)
    applied.upgrade(0, 1)
    assert.strictEqual(afterWrite(), 100)
  })

  it("although a field that the Schema lacks can't be read", () => {
    let count = 0
    const { afterWrite } = follow(Row, () => ({
      get hidden(): never {
        throw new Error("not loaded")
      },
      count: count++
    }))
    assert.deepStrictEqual([afterWrite(), afterWrite()], [{ count: 0 }, { count: 1 }])
  })
})

describe("the copy of a result", () => {
  const symbol = Symbol("field")
  const withHidden = (value: number) => Object.defineProperty({}, "field", { value })
  const cyclic: Array<unknown> = []
  cyclic.push(cyclic)

  it.each<{ kind: string; before: unknown; after: unknown }>([
    { kind: "the sign of zero", before: 0, after: -0 },
    { kind: "the name of a key", before: { a: 1 }, after: { b: 1 } },
    { kind: "the order of keys", before: { a: 1, b: 1 }, after: { b: 1, a: 1 } },
    { kind: "the nesting", before: { a: { b: 1 }, c: 1 }, after: { a: { b: 1, c: 1 } } },
    { kind: "a key without a value", before: {}, after: { a: undefined } },
    { kind: "a symbol's value", before: { [symbol]: 1 }, after: { [symbol]: 2 } },
    { kind: "a field that is not enumerable", before: withHidden(1), after: withHidden(2) },
    { kind: "a function, which may hide anything", before: constVoid, after: constVoid },
    { kind: "a cycle, which it can't copy", before: cyclic, after: cyclic }
  ])("reports a change for $kind", ({ after, before }) => {
    const copy = new ResultCopy()
    copy.update(0, before)
    assert.strictEqual(copy.update(0, after), "Changed")
  })
})
