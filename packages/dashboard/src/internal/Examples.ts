/**
 * Describes the methods of a node's state machines for the page's form, each with an example of its payload.
 * The form sends its calls to `POST /call` of the admin API.
 *
 * An example is JSON that the payload's Schema accepts. For each value, it is the first of these _candidates_
 * that is accepted: the Schema's own `examples`, a plain value of the right type, and a generated value. If
 * none is, the example has the first, and the node's error tells the user what to correct.
 */
import { type MachineService, payloadOf, withoutBuiltIns } from "@effect-raft/core/unstable"
import * as Arbitrary from "effect/Arbitrary"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import type { Method } from "./Contract.ts"

export const listMethods = ({
  machine: { definition, name: machine }
}: MachineService): ReadonlyArray<Method> =>
  (["commands", "queries"] as const).flatMap((kind) =>
    Object.entries(withoutBuiltIns<Parameters<typeof payloadOf>[0]>(definition[kind])).map(
      ([name, schemas]) => ({
        machine,
        name,
        isQuery: kind === "queries",
        ...describePayload(payloadOf(schemas).fields)
      })
    )
  )

/** Optional fields are kept out of the example, so that a call with the example gets their defaults. */
export const describePayload = (fields: Schema.Struct.Fields): Pick<Method, "example" | "optional"> => {
  const example: Record<string, Schema.Json> = {}
  const optional: Record<string, Schema.Json> = {}
  for (const [name, field] of Object.entries(fields)) {
    const { ast } = Schema.toCodecJson(field)
    // `POST /call` also lets a caller leave out a field that has a constructor default.
    const isOptional = mayBeAbsent(ast) || field.ast.context?.constructorDefault !== undefined
    const target = isOptional ? optional : example
    target[name] = makeExample(ast, 0)
  }
  return { example, optional }
}

const mayBeAbsent = (ast: SchemaAST.AST): boolean => SchemaAST.isOptional(SchemaAST.toEncoded(ast))

/** A recursive Schema is expanded this many times. Below that, arrays are empty, and other values `null`. */
const maxRecursions = 1

/** `ast` is that of a JSON codec. `recursions` counts the `Suspend` nodes above it. */
const makeExample = (ast: SchemaAST.AST, recursions: number): Schema.Json => {
  const codec = Schema.make<Schema.Codec<unknown, Schema.Json>>(ast)
  const encodeAll = (values: ReadonlyArray<unknown>) =>
    values
      .map((value) => Schema.encodeExit(codec)(value))
      .flatMap((exit) => (Exit.isSuccess(exit) ? [exit.value] : []))
  const isAccepted = (json: Schema.Json) => Exit.isSuccess(Schema.decodeExit(codec)(json))

  const annotated = encodeAll(SchemaAST.resolveAt<ReadonlyArray<unknown>>("examples")(ast) ?? [])
  const candidates = [...annotated, ...listPlainValues(ast, recursions)]
  const accepted = candidates.find(isAccepted)
  if (accepted !== undefined) return accepted
  // A generated value of a recursive Schema could be of any size.
  const generated = recursions === 0 ? encodeAll(generate(codec)) : []
  return [...generated, ...candidates][0] ?? null
}

/** Returns no value for a Schema that `Arbitrary` cannot satisfy, such as one with a narrow custom filter. */
const generate = (codec: Schema.Codec<unknown, Schema.Json>): ReadonlyArray<unknown> => {
  const sample = Effect.suspend(() => Arbitrary.sampleEffect(Arbitrary.schema(codec), { count: 1, seed: 1 }))
  const exit = Effect.runSyncExit(sample)
  return Exit.isSuccess(exit) ? exit.value : []
}

/** Texts in the usual formats: any text, a time, a number, a URL, an e-mail address, a UUID, and base64. */
const plainTexts = [
  "example",
  "2030-01-01T12:00:00.000Z",
  "1",
  "https://example.com/",
  "ann@example.com",
  "00000000-0000-4000-8000-000000000000",
  "ZXhhbXBsZQ=="
]

const listPlainValues = (ast: SchemaAST.AST, recursions: number): ReadonlyArray<Schema.Json> => {
  // The JSON of a value such as a `Date` or a class is described by the last link of its encoding.
  const encoded = ast.encoding?.at(-1)?.to
  if (ast._tag === "Number") return [1, 0, 10, 100, 1_000]
  if (encoded !== undefined) return listPlainValues(encoded, recursions)
  const exampleOf = (part: SchemaAST.AST) => makeExample(part, recursions)
  switch (ast._tag) {
    case "Boolean":
      return [false]
    case "Literal":
      return [ast.literal as Schema.Json]
    case "Enum":
      return ast.enums.map(([, value]) => value)
    case "Null":
      return [null]
    case "Union":
      // `null` would say nothing about the other members.
      return ast.types.map(exampleOf).toSorted((one, other) => Number(one === null) - Number(other === null))
    case "Arrays": {
      const elements = ast.elements.filter((element) => !mayBeAbsent(element)).map(exampleOf)
      return [[...elements, ...ast.rest.map(exampleOf)], elements]
    }
    case "Objects": {
      const required = ast.propertySignatures.filter(({ type }) => !mayBeAbsent(type))
      const fields = Object.fromEntries(required.map(({ name, type }) => [name, exampleOf(type)]))
      return [...ast.indexSignatures.map(({ type }) => ({ ...fields, key: exampleOf(type) })), fields]
    }
    case "Suspend":
      return recursions < maxRecursions ? [makeExample(ast.thunk(), recursions + 1)] : []
    default:
      return plainTexts
  }
}
