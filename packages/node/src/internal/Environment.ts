/** Reads the options of a node from the variable RAFT_OPTIONS, and merges them with those from code. */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as SchemaIssue from "effect/SchemaIssue"
import * as Autopilot from "../Autopilot.ts"
import { kubernetesSchema, optionsSchema } from "./autopilot/AutopilotServices.ts"
import { node, type Options } from "./Options.ts"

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

type Loose<A> = { readonly [Key in keyof A]?: A[Key] | undefined }

/**
 * JSON cannot hold a layer, so it has the options of `Autopilot.layerKubernetes` in place of a source of
 * members.
 */
interface JsonAutopilot extends Autopilot.Options {
  readonly kubernetes?: Autopilot.KubernetesOptions | undefined
}

type Given = Readonly<Record<string, unknown>>

export const read = (defaults: PartialOptions = {}, overrides: PartialOptions = {}): Config.Config<Options> =>
  Config.mapEffect(
    Config.withDefault(Config.String("RAFT_OPTIONS"), ""),
    Effect.fnUntraced(function* (text) {
      const json = expand(yield* parse(text.trim() === "" ? "{}" : text))
      const merged = merge(merge(expand(defaults), json), expand(overrides))
      yield* Effect.mapError(OptionSchema.decode(makeSchema(), merged), ({ message, option }) => {
        const value = valueAt(merged, option)
        if (value === undefined)
          return toError(`${message}. Set it in RAFT_OPTIONS, which holds the node's options as JSON`)
        return toError(value === valueAt(json, option) ? `RAFT_OPTIONS: ${message}` : message)
      })
      return withSource(merged as unknown as Options)
    })
  )

const makeSchema = () => {
  const autopilot = OptionSchema.struct<JsonAutopilot>()({
    ...optionsSchema.fields,
    kubernetes: Schema.optional(kubernetesSchema)
  })
  return OptionSchema.struct<Options>()({
    ...node.fields,
    autopilot: Schema.optional(Schema.Union([Schema.Boolean, autopilot]))
  })
}

const withSource = (options: Options): Options => {
  if (typeof options.autopilot !== "object") return options
  const { kubernetes, ...rest }: JsonAutopilot = options.autopilot
  return kubernetes === undefined
    ? options
    : { ...options, autopilot: { ...rest, source: Autopilot.layerKubernetes(kubernetes) } }
}

const toError = (message: string) =>
  new Config.ConfigError(new Schema.SchemaError(new SchemaIssue.InvalidValue({ message })))

const valueAt = (source: Given, path: string) =>
  path
    .split(".")
    .reduce<unknown>((inner, key) => (Predicate.hasProperty(inner, key) ? inner[key] : undefined), source)

const expected = 'expected an object of node options, such as {"nodeId":"n1"}'

const parse = (text: string) =>
  Effect.try({
    try: (): unknown => JSON.parse(text),
    catch: (error) => toError(`RAFT_OPTIONS: invalid JSON${locate(text, error)}; ${expected}`)
  }).pipe(Effect.filterOrFail(Predicate.isObject, () => toError(`RAFT_OPTIONS: ${expected}`)))

const leadingTokens = /^(?:"(?:[^"\\]|\\.)*"|true|false|null|-?\d[\d.eE+-]*|[\s{}[\]]|[:,](?!\s*[:,\]}]))*/

/**
 * V8's message has either a position, or a quote that may contain a secret. In that case, the mistake is
 * where the tokens end.
 */
const locate = (text: string, error: unknown): string => {
  const position = /at position (\d+)[^"]*$/.exec(String(error))?.[1] ?? leadingTokens.exec(text)![0].length
  const lines = text.slice(0, Number(position)).split("\n")
  return ` at line ${lines.length}, column ${lines.at(-1)!.length + 1}`
}

/** A flag that was not given sets nothing, also in `{ http: { listen: undefined } }`. */
const isUnset = (value: unknown): boolean => {
  const fields = Predicate.isObject(value) ? Object.values(value) : [value]
  return fields.length > 0 && fields.every(Predicate.isUndefined)
}

const withoutUndefined = (given: Given): Given =>
  Object.fromEntries(Object.entries(given).filter(([, value]) => !isUnset(value)))

/**
 * Other objects are single values: a duration, an archive, and `members`, where a mix of two lists would be a
 * different cluster.
 */
const groups = new Set(["attributes", "autopilot", "clients", "config", "http", "tls"])

/** Writes the short forms as objects, so that they can be merged with objects. */
const expand = (given: Given): Given =>
  Record.map(withoutUndefined(given), (value, key) => {
    if ((key === "http" || key === "clients") && typeof value === "string") return { listen: value }
    return key === "autopilot" && value === true ? {} : value
  })

const merge = (lower: Given, upper: Given): Given => ({
  ...lower,
  // `members` and `join` exclude each other, so each also replaces the other.
  ...(upper["join"] === true && { members: undefined }),
  ...("members" in upper && { join: undefined }),
  ...Record.map(upper, (value, key) => {
    if (!groups.has(key) || !Predicate.isObject(value)) return value
    const isOff = lower[key] === false && (key === "autopilot" || key === "http")
    const below = lower[key] === undefined || isOff ? {} : lower[key]
    // A value of the wrong type stays, so that it is reported.
    return Predicate.isObject(below) ? { ...below, ...withoutUndefined(value) } : below
  })
})
