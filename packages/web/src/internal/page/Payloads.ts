/**
 * Turns a payload into JSON text as soon as the page gets it, so that it does not matter what the application
 * does to it later.
 */
import type { Contract } from "@effect-raft/core/Contract"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as SchemaIssue from "effect/SchemaIssue"
import type { ApiError } from "../../ApiError.ts"
import * as Rpcs from "../Rpcs.ts"
import * as Connection from "./Connection.ts"

export interface Codec {
  readonly fields: ReadonlyArray<string>
  /** Also adds nested constructor defaults, which must be the same in each attempt. */
  readonly encode: (payload: unknown) => Exit.Exit<string, ApiError>
  /** Makes a copy of a payload from its text. */
  readonly decode: (json: string) => object
}

/** Equal payloads of a query must have the same text, in whatever order their keys were written. */
const sortKeys = (_key: string, value: unknown) =>
  Predicate.isObject(value)
    ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)))
    : value

const toBadRequest = (issue: SchemaIssue.Issue) =>
  Connection.makeError(400, "none", SchemaIssue.makeFormatterDefault()(issue))

const makeCodec = (input: ReturnType<typeof Rpcs.toInput>, replacer?: typeof sortKeys): Codec => {
  const json = Schema.toCodecJson(input)
  const [encode, decode] = [Schema.encodeUnknownEffect(json), Schema.decodeUnknownSync(json)]
  /** A form or a store often has `undefined` for an optional field that is absent. */
  const omitAbsent = (payload: unknown) =>
    Predicate.isObject(payload)
      ? Record.filter(
          payload,
          (value, key) => value !== undefined || input.fields[key]?.ast.context?.isOptional !== true
        )
      : payload
  return {
    fields: Object.keys(input.fields),
    encode: (payload) =>
      input.makeEffect(omitAbsent(payload) as never).pipe(
        Effect.flatMap((made) => Effect.mapError(encode(made), ({ issue }) => issue)),
        Effect.mapBoth({
          onFailure: toBadRequest,
          onSuccess: (encoded) => JSON.stringify(encoded, replacer)
        }),
        Effect.runSyncExit
      ),
    decode: (text) => decode(JSON.parse(text))
  }
}

/** Returns a function that finds the codec of a method, and throws if the contract has no such method. */
export const make = ({ commands = {}, queries = {} }: Contract) => {
  const codecs = {
    commands: Record.map(commands, (method) => makeCodec(Rpcs.toInput(method))),
    queries: Record.map(queries, (method) => makeCodec(Rpcs.toInput(method), sortKeys))
  }
  return (kind: keyof typeof codecs, name: string): Codec => {
    if (!Object.hasOwn(codecs[kind], name)) throw new Error(`${name} is not among the contract's ${kind}`)
    return codecs[kind][name]!
  }
}
