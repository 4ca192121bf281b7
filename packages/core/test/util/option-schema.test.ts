import { assert, expect, it } from "@effect/vitest"
import type * as Duration from "effect/Duration"
import * as Schema from "effect/Schema"
import * as OptionSchema from "../../src/internal/util/OptionSchema.ts"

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
  timeoutMillis: OptionSchema.duration("2 seconds"),
  maxBytes: Schema.optional(OptionSchema.Bytes),
  mode: Schema.optional(Schema.Literals(["fast", "safe"])),
  http: Schema.optional(
    Schema.Union([Schema.String, OptionSchema.struct<{ port: number }>()({ port: OptionSchema.Count })])
  ),
  user: Schema.optional(OptionSchema.struct<{ password: string }>()({ password: Schema.String }))
})

// @ts-expect-error The option `b` has no field.
OptionSchema.struct<{ a: string; b?: string }>()({ a: Schema.String })
// @ts-expect-error The field `b` has no option.
OptionSchema.struct<{ a: string }>()({ a: Schema.String, b: Schema.String })
// @ts-expect-error The field refuses what the option's type allows.
OptionSchema.struct<{ a?: string }>()({ a: Schema.String })

it("decoded options have numbers, defaults, and nothing undefined", () => {
  const given = { directory: "d", maxBytes: "1 KiB", timeout: undefined, mode: undefined }
  assert.deepStrictEqual(OptionSchema.decodeOrThrow(schema, given), {
    directory: "d",
    timeoutMillis: 2000,
    maxBytes: 1024
  })
})

const names = "directory, timeout, maxBytes, mode, http, user"
const duration = 'expected a positive, finite duration such as "500 millis" or "2 seconds"'

it.each([
  [{ timout: 1 }, `timout: unknown option; did you mean timeout? Expected one of: ${names}`],
  [{ timeoutMillis: 1 }, `timeoutMillis: unknown option; did you mean timeout? Expected one of: ${names}`],
  [{ colour: undefined }, `colour: unknown option; expected one of: ${names}`],
  [{ http: { prot: 1 } }, "http.prot: unknown option; did you mean port? Expected one of: port"],
  [{ http: {} }, "http.port: missing; expected an integer of at least 1"],
  [{ http: 1 }, "http: invalid value 1: expected string or an object with { port }"],
  [{ directory: 1 }, "directory: invalid value 1: expected a path or a function"],
  [{ timeout: "soon" }, `timeout: invalid value "soon": ${duration}`],
  [{ timeout: null }, `timeout: invalid value null: ${duration}`],
  [{ timeout: { minutes: 1, secnds: 30 } }, `timeout: invalid value: ${duration}`],
  [{ mode: "s3://key:secret@host" }, 'mode: invalid value "s3://…@host": expected "fast" or "safe"'],
  [{ mode: "https://host?token=secret" }, 'mode: invalid value "https://host?…": expected "fast" or "safe"'],
  [{ user: "ann:secret" }, "user: invalid value: expected an object with { password }"],
  [{ user: { password: 1234 } }, "user.password: invalid value: expected string"]
])("%j is refused", (given, message) => {
  expect(() => OptionSchema.decodeOrThrow(schema, { directory: "d", ...given })).toThrow(
    expect.objectContaining({ message })
  )
})
