/**
 * Derives the fuzzers' inputs from a Schema: valid values, values on both sides of each check's limit, and
 * values of the wrong type.
 *
 * An input that is wrong everywhere would be refused by the first check, and would test nothing behind it. So
 * a struct or tuple starts from a valid _base_, and only one place in it is varied at a time.
 */
import { Rng } from "@effect-raft/testing/internal/Rng"
import * as Arbitrary from "effect/Arbitrary"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { inspect } from "node:util"

/** These are tried in every place, whatever type the Schema expects there. */
const oneOfEachType = [
  undefined,
  null,
  true,
  1,
  1n,
  "a",
  Symbol("a"),
  {},
  [],
  () => undefined,
  Uint8Array.of(1)
]

/** Numbers that are not natural, or are at the edge of 32-bit integers or of safe integers. */
const oddNumbers = [0, -1, 0.5, 2 ** 31, 2 ** 32, 2 ** 53 - 2, 2 ** 53 - 1, 2 ** 53, Infinity, NaN]
/** Strings that are special as a number, in a path or URL, in Unicode, or as the name of a property. */
const oddStrings = [
  "",
  " ",
  "-1",
  "1e99",
  "a/../b",
  "%",
  "\0",
  "\n",
  "\ud83d",
  "😀",
  "__proto__",
  "constructor"
]

/** The JSON of `depth` nested arrays: `[[[]]]` for 3. */
export const brackets = (depth: number): string => "[".repeat(depth) + "]".repeat(depth)

/**
 * An array that overflows the stack of any function that recurses into it. If it is the property "0" of an
 * object, that includes `JSON.stringify`.
 */
export const deepArray: unknown = JSON.parse(brackets(10_000))

/**
 * Values that are small, but need a deep stack or much time to process. They too are tried in every place.
 */
const costlyValues = [{ 0: deepArray }, 10n ** 5000n, "9".repeat(5000)]

// The limit of a string or an array is searched for only up to these lengths. `Extremes.ts` tests large
// values.
const maxStringLength = 4096
const maxArrayLength = 256

// A recursive Schema is unfolded this often, and only so many inputs are kept from each unfolding.
const maxRecursions = 2
const maxInputsPerRecursion = 40

/** An input as one abbreviated line, for the report of a failure. */
export const show = (value: unknown): string =>
  inspect(value, { depth: 6, maxStringLength: 80, maxArrayLength: 24, breakLength: Infinity, compact: true })

/** A seeded source of inputs. The same seed and the same sequence of calls give the same inputs. */
export class Values {
  private readonly rng = new Rng()
  private readonly hints: ReadonlyArray<unknown>

  /**
   * `hints` are values that mean something to the receiver, such as an existing key, and that random values
   * would never hit. Each is tried wherever a Schema accepts it.
   */
  constructor(seed: number, hints: ReadonlyArray<unknown> = []) {
    this.rng.reset(seed, 0)
    this.hints = hints
  }

  pick<A>(choices: ReadonlyArray<A>): A {
    return choices[this.rng.within([0, choices.length - 1])]!
  }

  /** A random selection of `count` of the values, in their order, or all of them if there are fewer. */
  sample<A>(all: ReadonlyArray<A>, count: number): ReadonlyArray<A> {
    const chosen: Array<A> = []
    for (const [at, value] of all.entries()) {
      const missing = count - chosen.length
      const remaining = all.length - at
      if (this.rng.happens(missing / remaining)) chosen.push(value)
    }
    return chosen
  }

  /**
   * Inputs for the decoded side of a Schema: the systematic ones, and then a few random valid ones. The first
   * input is valid, unless a check relates several fields to each other.
   */
  derive({ ast }: { readonly ast: SchemaAST.AST }): ReadonlyArray<unknown> {
    const type = SchemaAST.toType(ast)
    return [...this.varyWithWrongTypes(type, 0), ...this.arbitrary(type, 8)]
  }

  /**
   * Four damaged copies of an encoded value. The first is cut off, the second is too long, the third has one
   * byte overwritten, and the fourth ends in 0xff bytes, which read as a varint that never ends.
   */
  damage(bytes: Uint8Array): ReadonlyArray<Uint8Array> {
    const pickOffset = () => this.rng.within([0, Math.max(0, bytes.length - 1)])
    const overwritten = Uint8Array.from(bytes)
    overwritten[pickOffset()] = this.pick([0, 1, 0x7f, 0x80, 0xff])
    const endless = Uint8Array.from(bytes).fill(0xff, pickOffset())
    const cutOff = bytes.slice(0, pickOffset())
    const tooLong = Uint8Array.from([...bytes, 0])
    return [cutOff, tooLong, overwritten, endless]
  }

  /** The inputs of `vary`, followed by those that are tried in every place, without duplicates. */
  private varyWithWrongTypes(ast: SchemaAST.AST, recursions: number): ReadonlyArray<unknown> {
    return [...new Set([...this.vary(ast, recursions), ...oneOfEachType, ...costlyValues])]
  }

  /**
   * Valid and invalid inputs that have the Schema's own type. `recursions` counts how often a recursive
   * Schema has been unfolded on the way here.
   */
  private vary(ast: SchemaAST.AST, recursions: number): ReadonlyArray<unknown> {
    switch (ast._tag) {
      case "Suspend":
        if (recursions >= maxRecursions) return []
        return this.sample(this.vary(ast.thunk(), recursions + 1), maxInputsPerRecursion)
      case "Union":
        return ast.types.flatMap((member) => this.vary(member, recursions))
      case "Objects":
        return this.varyObject(ast, recursions)
      case "Arrays":
        return this.varyArray(ast, recursions)
      default:
        return this.varyLeaf(ast)
    }
  }

  /** Inputs for a tuple, which has fixed `elements`, or for an array, whose items are the `rest`. */
  private varyArray(ast: SchemaAST.Arrays, recursions: number): ReadonlyArray<unknown> {
    const inputsByElement = ast.elements.map((element) => this.varyWithWrongTypes(element, recursions))
    const items = ast.rest.flatMap((item) => this.varyWithWrongTypes(item, recursions))
    const base = inputsByElement.map((inputs) => inputs[0])

    const withOneElementVaried = inputsByElement.flatMap((inputs, at) =>
      inputs.map((input) => base.with(at, input))
    )
    const withOneItem = items.map((item) => [...base, item])
    const repeatFirstItem = (length: number) => Array.from({ length }, () => items[0])
    const aroundMaxLength =
      items.length === 0 ? [] : aroundLimit(accepts(ast), repeatFirstItem, 1, maxArrayLength)
    return [base, ...withOneElementVaried, ...withOneItem, ...aroundMaxLength]
  }

  /** Inputs for a struct, which has named fields, or for a record, which has index signatures. */
  private varyObject(ast: SchemaAST.Objects, recursions: number): ReadonlyArray<unknown> {
    const fields = ast.propertySignatures.map(({ name, type }) => {
      const inputs = this.varyWithWrongTypes(type, recursions)
      return { name, inputs, valid: inputs.filter(accepts(type)), isOptional: SchemaAST.isOptional(type) }
    })
    const required = fields.filter(({ isOptional }) => !isOptional)
    const base = Object.fromEntries(required.map(({ name, valid }) => [name, valid[0]]))

    const withOneFieldVaried = fields.flatMap(({ inputs, name }) =>
      inputs.map((input) => ({ ...base, [name]: input }))
    )
    const withOneFieldMissing = required.map(({ name }) =>
      Object.fromEntries(Object.entries(base).filter(([key]) => key !== name))
    )
    const withExcessField = { ...base, excess: 1 }
    // In these, every field has a random valid value. The more fields there are, the more mixes are tried.
    const validMixes = Array.from({ length: fields.length }, () =>
      Object.fromEntries(fields.map(({ name, valid }) => [name, this.pick(valid)]))
    )
    const withOneRecordEntry = ast.indexSignatures.flatMap(({ parameter, type }) => {
      const keys = this.vary(parameter, recursions)
      const values = this.varyWithWrongTypes(type, recursions)
      return [
        ...keys.map((key) => ({ ...base, [String(key)]: values[0] })),
        ...values.map((value) => ({ ...base, [String(keys[0])]: value }))
      ]
    })
    return [
      base,
      ...withOneFieldVaried,
      ...withOneFieldMissing,
      withExcessField,
      ...validMixes,
      ...withOneRecordEntry
    ]
  }

  /** Inputs for a Schema without parts. The valid ones come first, beginning with the hints. */
  private varyLeaf(ast: SchemaAST.AST): ReadonlyArray<unknown> {
    const isValid = accepts(ast)
    const valid = [...this.hints.filter(isValid), ...this.arbitrary(ast, 2), ...oneOfEachType.filter(isValid)]
    switch (ast._tag) {
      case "String": {
        const aroundMaxLength = aroundLimit(isValid, (length) => "a".repeat(length), 1, maxStringLength)
        return [...valid, ...oddStrings, ...aroundMaxLength]
      }
      case "Number": {
        // Search downwards and upwards from a valid number, to find both the minimum and the maximum.
        const from = Math.round(Number(valid[0]))
        const aroundLimits = [-(2 ** 52), 2 ** 52].flatMap((to) =>
          aroundLimit(isValid, (number) => number, from, to)
        )
        return [...valid, ...oddNumbers, ...aroundLimits]
      }
      case "BigInt":
        // The large ones are at the edges of signed and unsigned 64-bit integers.
        return [...valid, 0n, -1n, 2n ** 63n - 1n, 2n ** 63n, 2n ** 64n]
      case "Unknown":
      case "Any":
        return [...valid, ...oddNumbers, ...oddStrings]
      default:
        return valid
    }
  }

  /**
   * Small random values that the Schema accepts. There are none if Effect cannot generate them, as for a
   * function or a narrow filter.
   */
  private arbitrary(ast: SchemaAST.AST, count: number): ReadonlyArray<unknown> {
    return Effect.try(() => Arbitrary.schema(Schema.make<Schema.Codec<unknown>>(ast))).pipe(
      Effect.flatMap((generator) =>
        Arbitrary.sampleEffect(generator, { count, size: 4, seed: this.rng.within([0, 1e9]) })
      ),
      Effect.orElseSucceed(() => []),
      Effect.runSync
    )
  }
}

/** The Schema's test of a value. It takes only one argument, so that it is safe to pass to `filter`. */
const accepts = (ast: SchemaAST.AST): ((value: unknown) => boolean) => {
  const is = Schema.is(Schema.make<Schema.Codec<unknown>>(ast))
  return (value) => is(value)
}

/**
 * Returns the last valid and the first invalid value on the way from `make(from)` to `make(to)`. If the way
 * does not lead from a valid value to an invalid one, it returns only `make(to)`.
 *
 * This is a binary search, so it also finds the limit of a custom filter, which the Schema does not declare.
 */
const aroundLimit = <A>(
  isValid: (value: A) => boolean,
  make: (size: number) => A,
  from: number,
  to: number
): Array<A> => {
  if (!isValid(make(from)) || isValid(make(to))) return [make(to)]
  let validSize = from
  let invalidSize = to
  while (Math.abs(invalidSize - validSize) > 1) {
    const middle = validSize + Math.trunc((invalidSize - validSize) / 2)
    if (isValid(make(middle))) validSize = middle
    else invalidSize = middle
  }
  return [make(validSize), make(invalidSize)]
}
