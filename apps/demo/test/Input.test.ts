/** The keys and values that the demo reads from standard input. */
import { defaultMaxValueBytes } from "@effect-raft/kv/Kv"
import { expect, it } from "@effect/vitest"
import { Effect, Fiber, Stdio, Stream } from "effect"
import { TestClock } from "effect/testing"
import * as Input from "../src/terminal/Input.ts"

/** One byte for each character, so that a test can also give bytes that are not UTF-8. */
const chunk = (text: string) => Stream.make(Buffer.from(text, "latin1"))

/** Runs `Input.read` on this standard input, and returns the entries as an object of strings. */
const read = (stdin: Stdio.Stdio["stdin"], { isTerminal = false } = {}) =>
  Input.read.pipe(
    Effect.map((entries) =>
      Object.fromEntries(Array.from(entries, ([key, value]) => [key, Buffer.from(value).toString("latin1")]))
    ),
    Effect.provide(Stdio.layerTest({ stdin, stdinIsTerminal: Effect.succeed(isTerminal) }))
  )

it.effect.each([
  ["blank lines are skipped, and the last line needs no line feed", "a=1\n\n  \nb=2", { a: "1", b: "2" }],
  ["a value keeps equals signs and spaces, and may be empty", "a= x=y \nb=\n", { a: " x=y ", b: "" }],
  ["a line may end in carriage return and line feed", "a=1\r\nb=2\r\n", { a: "1", b: "2" }],
  ["a key is decoded as UTF-8, and a value keeps its raw bytes", "\xc3\xa4=\xff\x00", { ä: "\xff\x00" }],
  ["a byte order mark is skipped", "\xef\xbb\xbf\na=1", { a: "1" }],
  ["if a key occurs twice, the last value wins", "a=1\na=2", { a: "2" }]
] as const)("%s", ([, text, expected]) =>
  Effect.gen(function* () {
    expect(yield* read(chunk(text))).toEqual(expected)
  })
)

it.effect.each([
  ["without an equals sign", "nonsense", 'is not key=value: "nonsense"'],
  ["without a key", "=1", "is not key=value"],
  ["whose key is not UTF-8", "\xff=1", "is not key=value"],
  ["whose key is too long", `${"k".repeat(4_097)}=1`, "cannot be stored: a key can be at most 4096 bytes"],
  ["whose value is too large", `b=${"v".repeat(defaultMaxValueBytes + 1)}`, "cannot be stored: the value is"]
] as const)("a line %s is refused, and the error gives the line number", ([, line, problem]) =>
  Effect.gen(function* () {
    const error = yield* Effect.flip(read(chunk(`a=1\n\n${line}\n`)))
    expect(error.message).toContain(`Line 3 of standard input ${problem}`)
  })
)

it.effect("input that never ends is refused", () =>
  Effect.gen(function* () {
    const error = yield* Effect.flip(read(Stream.forever(chunk("a=1\n".repeat(100_000)))))
    expect(error.message).toContain("Standard input is too long")
  })
)

it.effect("empty input gives the built-in list at once", () =>
  Effect.gen(function* () {
    expect(yield* read(Stream.empty)).toHaveProperty("paper/year")
  })
)

it.effect("if standard input is a terminal, the built-in list is used at once", () =>
  Effect.gen(function* () {
    expect(yield* read(Stream.never, { isTerminal: true })).toHaveProperty("paper/year")
  })
)

it.effect("a pipe that is silent for two seconds gives the built-in list", () =>
  Effect.gen(function* () {
    const reading = yield* Effect.forkChild(read(Stream.never), { startImmediately: true })
    yield* TestClock.adjust(1_999)
    expect(reading.pollUnsafe()).toBeUndefined()
    yield* TestClock.adjust(1)
    expect(yield* Fiber.join(reading)).toHaveProperty("paper/year")
  })
)

it.effect("once data has arrived, a pipe is read to its end, however slow it is", () =>
  Effect.gen(function* () {
    const lateChunk = Stream.unwrap(Effect.as(Effect.sleep("1 minute"), chunk("=2")))
    const slow = Stream.concat(chunk("a=1\nb"), lateChunk)
    const reading = yield* Effect.forkChild(read(slow), { startImmediately: true })
    yield* TestClock.adjust("1 minute")
    expect(yield* Fiber.join(reading)).toEqual({ a: "1", b: "2" })
  })
)
