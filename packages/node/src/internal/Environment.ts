/**
 * Implements `NodeRaft.optionsFromEnv`. It parses the JSON in the variable RAFT_OPTIONS, merges it with the
 * defaults and overrides from the code, and validates the result. Any problem is a `ConfigError`.
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as SchemaIssue from "effect/SchemaIssue"
import * as Autopilot from "../Autopilot.ts"
import { kubernetesSchema, optionsSchema as autopilotSchema } from "./autopilot/AutopilotServices.ts"
import { node as nodeSchema, type Options } from "./Options.ts"

/**
 * Some of a node's options. Within `http`, `clients` and `tls`, any field may be left out too.
 *
 * @since 0.1.0
 * @category options
 */
export type PartialOptions = {
  readonly [Key in keyof Options]?:
    | (Key extends "clients" | "http" | "tls" ? Loose<Options[Key]> : Options[Key])
    | undefined
}

/** Like `Partial`, but a field may also be `undefined`. */
type Loose<A> = { readonly [Key in keyof A]?: A[Key] | undefined }

/**
 * The autopilot's options as RAFT_OPTIONS may give them. A member source is a layer, which JSON cannot hold.
 * So the JSON has the options of `Autopilot.layerKubernetes` instead, and `withMemberSource` makes the
 * layer.
 */
interface JsonAutopilot extends Autopilot.Options {
  readonly kubernetes?: Autopilot.KubernetesOptions | undefined
}

/** Options that have not been validated yet. */
type RawOptions = Readonly<Record<string, unknown>>

export const read = (defaults: PartialOptions = {}, overrides: PartialOptions = {}): Config.Config<Options> =>
  Config.mapEffect(
    Config.withDefault(Config.String("RAFT_OPTIONS"), ""),
    Effect.fnUntraced(function* (text) {
      const fromVariable = normalize(yield* parse(text.trim() === "" ? "{}" : text))
      const merged = merge(merge(normalize(defaults), fromVariable), normalize(overrides))
      yield* Effect.mapError(OptionSchema.decode(makeSchema(), merged), ({ message, option }) => {
        const value = valueAt(merged, option)
        if (value === undefined)
          return toError(`${message}. Set it in RAFT_OPTIONS, which holds the node's options as JSON`)
        // Blame the variable only if the invalid value came from it, and not from the code or a flag.
        const isFromVariable = value === valueAt(fromVariable, option)
        return toError(isFromVariable ? `RAFT_OPTIONS: ${message}` : message)
      })
      return withMemberSource(merged as unknown as Options)
    })
  )

/** The Schema of a node's options, extended by `autopilot.kubernetes`. */
const makeSchema = () => {
  const autopilot = OptionSchema.struct<JsonAutopilot>()({
    ...autopilotSchema.fields,
    kubernetes: Schema.optional(kubernetesSchema)
  })
  return OptionSchema.struct<Options>()({
    ...nodeSchema.fields,
    autopilot: Schema.optional(Schema.Union([Schema.Boolean, autopilot]))
  })
}

/** Replaces `autopilot.kubernetes` with the member source that it describes. */
const withMemberSource = (options: Options): Options => {
  if (typeof options.autopilot !== "object") return options
  const { kubernetes, ...rest }: JsonAutopilot = options.autopilot
  return kubernetes === undefined
    ? options
    : { ...options, autopilot: { ...rest, source: Autopilot.layerKubernetes(kubernetes) } }
}

/** The cause is a `SchemaError`, by which `ExitCode` recognizes an invalid setting. */
const toError = (message: string) =>
  new Config.ConfigError(new Schema.SchemaError(new SchemaIssue.InvalidValue({ message })))

/** The value at a path such as "http.listen", if there is one. */
const valueAt = (options: RawOptions, path: string) =>
  path
    .split(".")
    .reduce<unknown>((inner, key) => (Predicate.hasProperty(inner, key) ? inner[key] : undefined), options)

const expectedObject = 'expected an object of node options, such as {"nodeId":"n1"}'

const parse = (text: string) =>
  Effect.try({
    try: (): unknown => JSON.parse(text),
    catch: (error) => toError(`RAFT_OPTIONS: invalid JSON${describeLocation(text, error)}; ${expectedObject}`)
  }).pipe(Effect.filterOrFail(Predicate.isObject, () => toError(`RAFT_OPTIONS: ${expectedObject}`)))

/**
 * Matches the longest prefix of a text that consists of JSON tokens: strings, `true`, `false`, `null`,
 * numbers, whitespace, brackets, and any colon or comma that is not followed by another one or by a closing
 * bracket.
 */
const leadingTokens = /^(?:"(?:[^"\\]|\\.)*"|true|false|null|-?\d[\d.eE+-]*|[\s{}[\]]|[:,](?!\s*[:,\]}]))*/

/**
 * Says where the syntax error is that made `JSON.parse` fail.
 *
 * V8's message has either an offset or an excerpt of the text. The excerpt may contain a secret, so we never
 * show that message. If it has no offset, we take the point where the valid tokens end.
 */
const describeLocation = (text: string, error: unknown): string => {
  // An excerpt is in quotation marks, so `[^"]*$` keeps the pattern from matching within one.
  const reportedOffset = /at position (\d+)[^"]*$/.exec(String(error))?.[1]
  const offset = reportedOffset === undefined ? leadingTokens.exec(text)![0].length : Number(reportedOffset)
  const lines = text.slice(0, offset).split("\n")
  return ` at line ${lines.length}, column ${lines.at(-1)!.length + 1}`
}

/**
 * Whether a value is `undefined`, or an object with only `undefined` fields. Flags that were not given
 * produce such values, as in `{ http: { listen: undefined } }`, and must not set anything. An empty object
 * does count as set, because `autopilot: {}` turns the autopilot on.
 */
const isUnset = (value: unknown): boolean => {
  if (!Predicate.isObject(value)) return value === undefined
  const fields = Object.values(value)
  return fields.length > 0 && fields.every(Predicate.isUndefined)
}

const withoutUnset = (options: RawOptions): RawOptions =>
  Object.fromEntries(Object.entries(options).filter(([, value]) => !isUnset(value)))

/**
 * Drops the options that are unset, and expands the short forms (an address, or `autopilot: true`) to
 * objects, so that they can be merged with other objects.
 */
const normalize = (options: RawOptions): RawOptions =>
  Record.map(withoutUnset(options), (value, key) => {
    if ((key === "http" || key === "clients") && typeof value === "string") return { listen: value }
    return key === "autopilot" && value === true ? {} : value
  })

/** Merges two normalized sets of options. Those in `upper` take precedence. */
const merge = (lower: RawOptions, upper: RawOptions): RawOptions => ({
  ...lower,
  // `members` and `join` exclude each other, so each also replaces the other.
  ...(upper["join"] === true && { members: undefined }),
  ...("members" in upper && { join: undefined }),
  ...Record.map(upper, (value, key) => mergeOption(key, lower[key], value))
})

/**
 * The options that are merged field by field. Any other object is replaced as a whole, such as an archive, or
 * `members`, where a mix of two lists would describe a different cluster. So is an object one level down,
 * such as a duration.
 */
const mergedByField = new Set(["attributes", "autopilot", "clients", "config", "http", "tls"])

const mergeOption = (key: string, lower: unknown, upper: unknown): unknown => {
  if (!mergedByField.has(key) || !Predicate.isObject(upper)) return upper
  const isTurnedOff = lower === false && (key === "autopilot" || key === "http")
  if (lower === undefined || isTurnedOff) return withoutUnset(upper)
  // A lower value of the wrong type is kept, so that the validation reports it.
  if (!Predicate.isObject(lower)) return lower
  return { ...lower, ...withoutUnset(upper) }
}
