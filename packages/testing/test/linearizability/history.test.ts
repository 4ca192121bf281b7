/**
 * Tests of operation _histories_, which are the input of the linearizability checker. A history has a record
 * of each operation of a client: its input, the times of its call and return, and its outcome. The outcome is
 * `Ok`, `Fail` if the operation certainly had no effect, or `Unknown`.
 *
 * The first part tests the recorder that writes a history, with plain Effects as operations and on a
 * `TestClock`. The second tests the text format for the history of a key-value store.
 */
import * as History from "@effect-raft/testing/internal/linearizability/History"
import * as KvHistoryText from "@effect-raft/testing/internal/linearizability/KvHistoryText"
import type { KvInput, KvOperation, KvOutput } from "@effect-raft/testing/internal/linearizability/KvModel"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"

const get = { op: "get", key: "k" } as const

/**
 * Runs `effect`, and records it as a get by client 1. The recorder is told that the error "refused", and no
 * other, proves that the operation had no effect.
 */
const recordGet = <A extends KvOutput, E>(
  recorder: History.Recorder<KvInput, KvOutput>,
  effect: Effect.Effect<A, E>
) =>
  recorder.record(effect, {
    client: 1,
    input: get,
    output: (value) => value,
    didNotHappen: (error) => error === "refused"
  })

/** The outcome that a new recorder records for `effect`. */
const outcomeOf = <A extends KvOutput, E>(effect: Effect.Effect<A, E>) =>
  Effect.gen(function* () {
    const recorder = yield* History.make<KvInput, KvOutput>()
    yield* Effect.exit(recordGet(recorder, effect))
    const [operation] = yield* recorder.operations
    return operation!.outcome
  })

describe("the recorder", () => {
  it.effect(
    "records a success as Ok, an error that rules out any effect as Fail, and all else as Unknown",
    () =>
      Effect.gen(function* () {
        assert.deepStrictEqual(yield* outcomeOf(Effect.succeed("v")), { _tag: "Ok", output: "v" })
        assert.deepStrictEqual(yield* outcomeOf(Effect.fail("refused")), { _tag: "Fail" })
        assert.deepStrictEqual(yield* outcomeOf(Effect.fail("timeout")), { _tag: "Unknown" })
        assert.deepStrictEqual(yield* outcomeOf(Effect.die("refused")), { _tag: "Unknown" })
        assert.deepStrictEqual(yield* outcomeOf(Effect.interrupt), { _tag: "Unknown" })
      })
  )

  it.effect("passes the value or the error of the operation on to its caller", () =>
    Effect.gen(function* () {
      const recorder = yield* History.make<KvInput, KvOutput>()
      assert.strictEqual(yield* recordGet(recorder, Effect.succeed("v")), "v")
      const exit = yield* Effect.exit(recordGet(recorder, Effect.fail("timeout")))
      assert.deepStrictEqual(exit, Exit.fail("timeout"))
    })
  )

  it.effect("counts times from the start of a TestClock, even if the recorder is made later", () =>
    Effect.gen(function* () {
      // A test cluster's trace also counts from there, so the times of the two can be compared.
      yield* TestClock.adjust("1 hour")
      const recorder = yield* History.make<KvInput, KvOutput>()
      yield* TestClock.adjust("2 millis")
      const fiber = yield* Effect.forkChild(
        recordGet(recorder, Effect.delay(Effect.succeed("v"), "3 millis"))
      )
      yield* TestClock.adjust("3 millis")
      yield* Fiber.join(fiber)
      const [operation] = yield* recorder.operations
      // An hour and 2 ms, and an hour and 5 ms.
      assert.strictEqual(operation!.callNanos, 3_600_002_000_000)
      assert.strictEqual(operation!.returnNanos, 3_600_005_000_000)
    })
  )

  it.effect("gives successive calls and returns increasing times, even while the clock stands still", () =>
    Effect.gen(function* () {
      const recorder = yield* History.make<KvInput, KvOutput>()
      yield* recordGet(recorder, Effect.succeed("a"))
      yield* recordGet(recorder, Effect.succeed("b"))
      const [first, second] = yield* recorder.operations
      assert.isBelow(first!.callNanos, first!.returnNanos)
      assert.isBelow(first!.returnNanos, second!.callNanos)
    })
  )

  it.effect(
    "reports an operation as Unknown while it runs, and with its real outcome once it has ended",
    () =>
      Effect.gen(function* () {
        const recorder = yield* History.make<KvInput, KvOutput>()
        const fiber = yield* Effect.forkChild(
          recordGet(recorder, Effect.delay(Effect.succeed("v"), "1 second"))
        )

        // After 10 ms it still runs, and is reported as if its client gave up now.
        yield* TestClock.adjust("10 millis")
        const [running] = yield* recorder.operations
        assert.strictEqual(running!.outcome._tag, "Unknown")
        assert.isAtLeast(running!.returnNanos, 10_000_000)

        yield* TestClock.adjust("1 second")
        yield* Fiber.join(fiber)
        const [ended] = yield* recorder.operations
        assert.deepStrictEqual(ended!.outcome, { _tag: "Ok", output: "v" })
      })
  )
})

/** An operation whose client and times do not matter. */
const makeOperation = (input: KvInput, outcome: History.Outcome<KvOutput>): KvOperation => ({
  client: 1,
  input,
  callNanos: 1,
  returnNanos: 2,
  outcome
})

/**
 * A history with each kind of operation and outcome, and with a line feed and a non-ASCII letter in values.
 */
const sampleHistory: ReadonlyArray<KvOperation> = [
  makeOperation(get, { _tag: "Ok", output: null }),
  makeOperation({ op: "put", key: "k", value: "line\nfeed" }, { _tag: "Ok", output: null }),
  makeOperation({ op: "append", key: "k", value: "ä" }, { _tag: "Unknown" }),
  makeOperation({ op: "cas", key: "k", expected: "e", value: "v" }, { _tag: "Ok", output: true }),
  makeOperation({ op: "cas", key: "k", expected: null, value: "v" }, { _tag: "Fail" }),
  makeOperation({ op: "delete", key: "k" }, { _tag: "Ok", output: false })
]

describe("the text format of a key-value history", () => {
  it.effect("has one line for each operation, with the fields of docs/concepts/linearizability.md", () =>
    Effect.gen(function* () {
      const lines = (yield* KvHistoryText.encode(sampleHistory)).split("\n")
      // The last line also ends with a line feed, so `split` adds an empty string.
      assert.lengthOf(lines, sampleHistory.length + 1)
      // The successful compare-and-set uses all the fields.
      assert.deepStrictEqual(JSON.parse(lines[3]!), {
        client: 1,
        op: "cas",
        key: "k",
        value: "v",
        expected: "e",
        output: true,
        call_ns: 1,
        return_ns: 2,
        status: "ok"
      })
    })
  )

  it.effect("gives back the same history when it is encoded and decoded, even an empty one", () =>
    Effect.gen(function* () {
      assert.deepStrictEqual(
        yield* KvHistoryText.decode(yield* KvHistoryText.encode(sampleHistory)),
        sampleHistory
      )
      assert.deepStrictEqual(yield* KvHistoryText.decode(yield* KvHistoryText.encode([])), [])
    })
  )

  const validFields = { client: 1, op: "get", key: "k", output: "v", call_ns: 1, return_ns: 2, status: "ok" }

  /** The line of a successful get, with some of its fields replaced. */
  const getLineWith = (changes: object) => `${JSON.stringify({ ...validFields, ...changes })}\n`

  it.effect.each(["\n", "\r\n\r\n", " \n\t"])("may end in the blank lines %j", (blankLines) =>
    Effect.gen(function* () {
      assert.lengthOf(yield* KvHistoryText.decode(getLineWith({}) + blankLines), 1)
    })
  )

  it.effect.each([
    ["is not JSON", "{", /^Line 3 of the history cannot be read: it is not JSON/],
    ["has an invalid status", getLineWith({ status: "maybe" }), /^Line 3 [^]*status/],
    ["is a put without a value", getLineWith({ op: "put" }), /^Line 3 [^]*a put needs a value/],
    [
      "returns before its call",
      getLineWith({ return_ns: 0 }),
      /^Line 3 [^]*return_ns must not be before call_ns/
    ],
    ["is a cas that returns a string", getLineWith({ op: "cas", value: "w" }), /^Line 3 [^]*true or false/],
    ["is a get that returns a boolean", getLineWith({ output: true }), /^Line 3 [^]*a string or null/]
  ] as const)("is rejected with the line's number and the reason if a line $0", ([, thirdLine, expected]) =>
    Effect.gen(function* () {
      const validLine = getLineWith({})
      const { message } = yield* Effect.flip(KvHistoryText.decode(validLine + validLine + thirdLine))
      assert.match(message, expected)
    })
  )
})
