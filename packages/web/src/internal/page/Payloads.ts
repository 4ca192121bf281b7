/**
 * Validates the payload of a command or query, and turns it into JSON text as soon as the application passes
 * it to an atom. The text is a snapshot, so the application may modify its object afterwards. For a query,
 * the text also serves as the key by which equal payloads share one atom.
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
import * as CallErrors from "./CallErrors.ts"

export interface Codec {
  /** The names of the payload's fields. */
  readonly fields: ReadonlyArray<string>
  /**
   * Fails with 400 if the payload is invalid. It adds the constructor defaults of nested fields here, once,
   * so that every attempt of a command has the same input. Those of top-level fields are left to the server
   * (see `Rpcs.toInput`).
   */
  readonly encode: (payload: unknown) => Exit.Exit<string, ApiError>
  /** Makes a copy of a payload from its text. */
  readonly decode: (json: string) => object
}

/**
 * A replacer for `JSON.stringify` that gives equal payloads the same text, whatever the order of their keys.
 */
const sortKeys = (_key: string, value: unknown) =>
  Predicate.isObject(value)
    ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)))
    : value

const toBadRequest = (issue: SchemaIssue.Issue) =>
  CallErrors.makeError(400, "none", SchemaIssue.makeFormatterDefault()(issue))

const makeCodec = (input: ReturnType<typeof Rpcs.toInput>, replacer?: typeof sortKeys): Codec => {
  const json = Schema.toCodecJson(input)
  const encode = Schema.encodeUnknownEffect(json)
  const decode = Schema.decodeUnknownSync(json)
  const isOptional = (key: string) => input.fields[key]?.ast.context?.isOptional === true
  /**
   * Drops the optional fields that are `undefined`. A form often has that for an absent value, but the
   * field's Schema may allow only a missing key.
   */
  const omitAbsent = (payload: unknown) =>
    Predicate.isObject(payload)
      ? Record.filter(payload, (value, key) => value !== undefined || !isOptional(key))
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
