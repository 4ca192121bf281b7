/**
 * Describes the methods of a node's state machines for the page's form, each with an example of its payload.
 *
 * ```text
 * payload   { seat: Schema.String, rows: Schema.Array(Schema.Int), note: Schema.optional(Schema.String) }
 * example   { "seat": "example", "rows": [1] }
 * optional  { "note": "example" }
 * ```
 *
 * `makeExample` chooses the JSON for one Schema among the guesses of `guessValues`. To guess an array, an
 * object or a union, that function calls `makeExample` for each part. Both take the AST of a JSON codec.
 */
import { type MachineService, payloadOf, withoutBuiltIns } from "@effect-raft/core/unstable"
import * as Arbitrary from "effect/Arbitrary"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import type { Method } from "./Contract.ts"

type JsonCodec = Schema.Codec<unknown, Schema.Json>

export const listMethods = ({ machine }: MachineService): ReadonlyArray<Method> => {
  const commands = withoutBuiltIns(machine.definition.commands)
  const queries = withoutBuiltIns(machine.definition.queries)
  return Object.entries({ ...commands, ...queries }).map(([name, schemas]) => ({
    machine: machine.name,
    name,
    isQuery: Object.hasOwn(queries, name),
    ...describePayload(payloadOf(schemas).fields)
  }))
}

/** Optional fields are kept out of the example, so that a call with the example gets their defaults. */
export const describePayload = (fields: Schema.Struct.Fields): Pick<Method, "example" | "optional"> => {
  const example: Record<string, Schema.Json> = {}
  const optional: Record<string, Schema.Json> = {}
  for (const [name, field] of Object.entries(fields)) {
    const { ast } = Schema.toCodecJson(field)
    const value = makeExample(ast, { isInRecursion: false })
    // `POST /call` also lets a caller leave out a field that has a constructor default.
    const hasDefault = field.ast.context?.constructorDefault !== undefined
    if (isOptional(ast) || hasDefault) optional[name] = value
    else example[name] = value
  }
  return { example, optional }
}

const isOptional = (ast: SchemaAST.AST): boolean => SchemaAST.isOptional(SchemaAST.toEncoded(ast))

/** Where a Schema is within its field's Schema. */
interface Nesting {
  /** Whether it is inside a `Schema.suspend`, with which a Schema refers to itself. */
  readonly isInRecursion: boolean
}

/**
 * Returns JSON that the Schema accepts: one of its own `examples`, or else a guess, or else a generated
 * value.
 *
 * If all of that fails, as with a filter that accepts only one password, it returns a refused value of the
 * right type. The user can edit that, and the node's error says what is wrong with it.
 */
const makeExample = (ast: SchemaAST.AST, nesting: Nesting): Schema.Json => {
  const codec = Schema.make<JsonCodec>(ast)
  const ownExamples = SchemaAST.resolveAt<ReadonlyArray<unknown>>("examples")(ast) ?? []
  const candidates = [...encodeValid(codec, ownExamples), ...guessValues(ast, nesting)]
  const accepted = candidates.find((json) => Exit.isSuccess(Schema.decodeExit(codec)(json)))
  if (accepted !== undefined) return accepted

  // A generated value of a recursive Schema could be of any size.
  const generated = nesting.isInRecursion ? undefined : generate(codec)
  return generated ?? candidates[0] ?? null
}

/** Converts the values to JSON, and leaves out those that the codec refuses. */
const encodeValid = (codec: JsonCodec, values: ReadonlyArray<unknown>): ReadonlyArray<Schema.Json> =>
  values
    .map((value) => Schema.encodeExit(codec)(value))
    .filter(Exit.isSuccess)
    .map((exit) => exit.value)

/**
 * Returns `undefined` if `Arbitrary` cannot satisfy the Schema. The fixed seed keeps the example the same.
 */
const generate = (codec: JsonCodec): Schema.Json | undefined => {
  const sample = Effect.suspend(() => Arbitrary.sampleEffect(Arbitrary.schema(codec), { count: 1, seed: 1 }))
  const exit = Effect.runSyncExit(sample)
  return Exit.isSuccess(exit) ? encodeValid(codec, exit.value)[0] : undefined
}

/** Round numbers of different sizes, so that one of them is likely to pass a minimum or a maximum. */
const numberGuesses = [1, 0, 10, 100, 1_000]

/** Texts in the usual formats: any text, a time, a number, a URL, an e-mail address, a UUID, and base64. */
const textGuesses = [
  "example",
  "2030-01-01T12:00:00.000Z",
  "1",
  "https://example.com/",
  "ann@example.com",
  "00000000-0000-4000-8000-000000000000",
  "ZXhhbXBsZQ=="
]

/** Readable values of the Schema's JSON type, the best first. The Schema's checks may refuse them. */
const guessValues = (ast: SchemaAST.AST, nesting: Nesting): ReadonlyArray<Schema.Json> => {
  const json = toJsonType(ast)
  const exampleOf = (part: SchemaAST.AST) => makeExample(part, nesting)
  switch (json._tag) {
    case "Number":
      return numberGuesses
    case "Boolean":
      return [false]
    case "Literal":
      return [json.literal as Schema.Json]
    case "Enum":
      return json.enums.map(([, value]) => value)
    case "Null":
      return [null]
    case "Union": {
      // `null` comes last, because it would show nothing of the other members.
      const members = json.types.map(exampleOf)
      return [...members.filter((value) => value !== null), ...members.filter((value) => value === null)]
    }
    case "Arrays": {
      // `elements` are the fixed positions of a tuple, and `rest` is what may be repeated after them.
      const shortest = json.elements.filter((element) => !isOptional(element)).map(exampleOf)
      const withOneMore = [...shortest, ...json.rest.map(exampleOf)]
      return [withOneMore, shortest]
    }
    case "Objects": {
      // `propertySignatures` are the fields of a struct, and `indexSignatures` the entries of a record.
      const required = json.propertySignatures.filter(({ type }) => !isOptional(type))
      const smallest = Object.fromEntries(required.map(({ name, type }) => [name, exampleOf(type)]))
      const withOneEntry = json.indexSignatures.map(({ type }) => ({ ...smallest, key: exampleOf(type) }))
      return [...withOneEntry, smallest]
    }
    case "Suspend":
      // Follow a recursion only once. At the second level there is no guess, so `makeExample` gives `null`.
      // An array refuses that element and stays empty, so a tree becomes `{ children: [{ children: [] }] }`.
      return nesting.isInRecursion ? [] : [makeExample(json.thunk(), { isInRecursion: true })]
    default:
      return textGuesses
  }
}

/** Follows a Schema's encodings to the type that it has in JSON. For a `Date`, that is a string. */
const toJsonType = (ast: SchemaAST.AST): SchemaAST.AST => {
  const encoded = ast.encoding?.at(-1)?.to
  if (encoded === undefined) return ast
  // In JSON, `Schema.Number` is a union of the finite numbers with texts such as "NaN". As a union, it would
  // get only the guess 1, which a minimum may refuse. As a number, it gets all of `numberGuesses`.
  const isPlainNumber = ast._tag === "Number" && encoded._tag === "Union"
  return isPlainNumber ? ast : toJsonType(encoded)
}
