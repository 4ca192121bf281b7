/**
 * Tests `OptionSchema`, with which all packages decode the options that users give them: the decoded values,
 * the messages for invalid options, and the compiler's check that a Schema matches its interface.
 */
import { assert, describe, expect, it } from "@effect/vitest"
import type * as Duration from "effect/Duration"
import * as Schema from "effect/Schema"
import * as OptionSchema from "../../src/internal/util/OptionSchema.ts"

/** Made-up options, as a user would see them. They include durations, sizes, unions and nested objects. */
interface Options {
  readonly directory: string
  readonly timeout?: Duration.Input | undefined
  readonly maxBytes?: number | undefined
  readonly mode?: "fast" | "safe" | undefined
  readonly http?: string | { readonly port: number } | undefined
  readonly user?: { readonly password: string } | undefined
}

const schema = OptionSchema.struct<Options>()({
  directory: Schema.Union([OptionSchema.string("a path"), OptionSchema.Callback]),
  // A field whose name ends in `Millis` decodes the option without that suffix. This one has a default.
  timeoutMillis: OptionSchema.duration("2 seconds"),
  maxBytes: Schema.optional(OptionSchema.Bytes),
  mode: Schema.optional(Schema.Literals(["fast", "safe"])),
  http: Schema.optional(
    Schema.Union([Schema.String, OptionSchema.struct<{ port: number }>()({ port: OptionSchema.Count })])
  ),
  user: Schema.optional(OptionSchema.struct<{ password: string }>()({ password: Schema.String }))
})

// The type checker tests these three: a Schema that does not match its interface must not compile.
// @ts-expect-error The option `b` has no field.
OptionSchema.struct<{ a: string; b?: string }>()({ a: Schema.String })
// @ts-expect-error The field `b` has no option.
OptionSchema.struct<{ a: string }>()({ a: Schema.String, b: Schema.String })
// @ts-expect-error The option `a` may be left out, but its field requires it.
OptionSchema.struct<{ a?: string }>()({ a: Schema.String })

it("decoding turns a size into a number, fills in a default, and drops an undefined option", () => {
  const given = { directory: "d", maxBytes: "1 KiB", timeout: undefined, mode: undefined }
  assert.deepStrictEqual(OptionSchema.decodeOrThrow(schema, given), {
    directory: "d",
    timeoutMillis: 2000,
    maxBytes: 1024
  })
})

const validNames = "directory, timeout, maxBytes, mode, http, user"
const expectedDuration = 'expected a positive, finite duration such as "500 millis" or "2 seconds"'

/** Expects that `given`, added to otherwise valid options, is refused with exactly this message. */
const expectRefusal = (given: object, message: string) => {
  expect(() => OptionSchema.decodeOrThrow(schema, { directory: "d", ...given })).toThrow(
    expect.objectContaining({ message })
  )
}

describe("an unknown option", () => {
  it.each([
    [{ timout: 1 }, `timout: unknown option; did you mean timeout? Expected one of: ${validNames}`],
    // The name of the decoded field is not an option.
    [
      { timeoutMillis: 1 },
      `timeoutMillis: unknown option; did you mean timeout? Expected one of: ${validNames}`
    ],
    [{ colour: undefined }, `colour: unknown option; expected one of: ${validNames}`],
    [{ http: { prot: 1 } }, "http.prot: unknown option; did you mean port? Expected one of: port"]
  ])("in %j is refused with a list of the valid names", (given, message) => expectRefusal(given, message))
})

describe("a missing or invalid value", () => {
  it.each([
    [{ http: {} }, "http.port: missing; expected an integer of at least 1"],
    [{ http: 1 }, "http: invalid value 1: expected string or an object with { port }"],
    [{ directory: 1 }, "directory: invalid value 1: expected a path or a function"],
    [{ timeout: "soon" }, `timeout: invalid value "soon": ${expectedDuration}`],
    [{ timeout: null }, `timeout: invalid value null: ${expectedDuration}`],
    // Effect's `Duration` would silently ignore the misspelled unit.
    [{ timeout: { minutes: 1, secnds: 30 } }, `timeout: invalid value: ${expectedDuration}`]
  ])("in %j is refused with what was expected", (given, message) => expectRefusal(given, message))
})

describe("an expiry that people think of in days", () => {
  const dayMillis = 86_400_000
  const decode = (value: unknown) =>
    OptionSchema.decodeOrThrow(OptionSchema.expiry("days", OptionSchema.AnyMillis), value, "keep")

  // A bigint means nanoseconds.
  it.each([0.5, 30, 30n, dayMillis - 1])("refuses the bare number %s", (value) => {
    expect(() => decode(value)).toThrow(
      /^keep: invalid value .*: expected a duration with a unit, such as "30 days", because a bare number means milliseconds$/
    )
  })

  it.each([
    [0, 0],
    [dayMillis, dayMillis],
    [Infinity, Infinity],
    ["30 millis", 30],
    [{ seconds: 30 }, 30_000]
  ])("accepts %o", (value, millis) => expect(decode(value)).toBe(millis))

  it.each([-1, NaN])("still refuses %o, which is not a duration", (value) => {
    expect(() => decode(value)).toThrow('expected a duration such as "30 seconds"')
  })

  it("answers a text that is no duration with an example in days", () => {
    expect(() => decode("30d")).toThrow('such as "30 days"')
  })
})

// These messages end up in logs.
describe("an invalid value that may hold a secret", () => {
  it.each([
    [{ mode: "s3://key:secret@host" }, 'mode: invalid value "s3://…@host": expected "fast" or "safe"'],
    [
      { mode: "https://host?token=secret" },
      'mode: invalid value "https://host?…": expected "fast" or "safe"'
    ],
    [{ user: "ann:secret" }, "user: invalid value: expected an object with { password }"],
    [{ user: { password: 1234 } }, "user.password: invalid value: expected string"]
  ])("in %j is refused without quoting the secret", (given, message) => expectRefusal(given, message))
})
