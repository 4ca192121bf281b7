/**
 * Derives inputs from a Schema: valid values, values on both sides of each check, and values of the wrong
 * type. Each input differs from a valid one in a single place, so that it passes the other checks and gets as
 * far as it can.
 */
import { Rng } from "@effect-raft/testing/internal/Rng"
import * as Arbitrary from "effect/Arbitrary"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { inspect } from "node:util"

/** One value of each type. */
const types = [undefined, null, true, 1, 1n, "a", Symbol("a"), {}, [], () => undefined, Uint8Array.of(1)]

const numbers = [0, -1, 0.5, 2 ** 31, 2 ** 32, 2 ** 53 - 2, 2 ** 53 - 1, 2 ** 53, Infinity, NaN]
const strings = ["", " ", "-1", "1e99", "a/../b", "%", "\0", "\n", "\ud83d", "😀", "__proto__", "constructor"]

export const brackets = (depth: number): string => "[".repeat(depth) + "]".repeat(depth)

/** It overflows the stack of whatever recurses into it. Below the key "0", even `JSON.stringify` does. */
export const deepArray: unknown = JSON.parse(brackets(10_000))

/** Values whose cost is not bounded by their size. */
const costly = [{ 0: deepArray }, 10n ** 5000n, "9".repeat(5000)]

/** `Extremes` sends the large values. */
const maxLength = 4096
const maxRecursions = 2

export const show = (value: unknown): string =>
  inspect(value, { depth: 6, maxStringLength: 80, maxArrayLength: 24, breakLength: Infinity, compact: true })

export class Values {
  private readonly rng = new Rng()
  private readonly hints: ReadonlyArray<unknown>

  /**
   * `hints` mean something to the receiver, such as an existing key. Each is used wherever a Schema accepts
   * it.
   */
  constructor(seed: number, hints: ReadonlyArray<unknown> = []) {
    this.rng.reset(seed, 0)
    this.hints = hints
  }

  pick<A>(choices: ReadonlyArray<A>): A {
    return choices[this.rng.within([0, choices.length - 1])]!
  }

  /** At most `count` of the values, in their order. */
  sample<A>(all: ReadonlyArray<A>, count: number): ReadonlyArray<A> {
    let missing = count
    return all.filter((_, at) => this.rng.happens(missing / (all.length - at)) && missing-- > 0)
  }

  /** Inputs for the decoded side of a Schema. The first is valid, unless a check relates several fields. */
  derive({ ast }: { readonly ast: SchemaAST.AST }): ReadonlyArray<unknown> {
    const type = SchemaAST.toType(ast)
    return [...this.withTypes(type, 0), ...this.arbitrary(type, 8)]
  }

  /**
   * Copies of an encoded value that are cut off, too long, changed in one place, or end in an endless varint.
   */
  damage(bytes: Uint8Array): ReadonlyArray<Uint8Array> {
    const at = () => this.rng.within([0, Math.max(0, bytes.length - 1)])
    const changed = Uint8Array.from(bytes)
    changed[at()] = this.pick([0, 1, 0x7f, 0x80, 0xff])
    const endless = Uint8Array.from(bytes).fill(0xff, at())
    return [bytes.slice(0, at()), Uint8Array.from([...bytes, 0]), changed, endless]
  }

  private withTypes(ast: SchemaAST.AST, recursions: number): ReadonlyArray<unknown> {
    return [...new Set([...this.vary(ast, recursions), ...types, ...costly])]
  }

  private vary(ast: SchemaAST.AST, recursions: number): ReadonlyArray<unknown> {
    switch (ast._tag) {
      case "Suspend":
        return recursions < maxRecursions ? this.sample(this.vary(ast.thunk(), recursions + 1), 40) : []
      case "Union":
        return ast.types.flatMap((member) => this.vary(member, recursions))
      case "Objects":
        return this.varyObject(ast, recursions)
      case "Arrays": {
        const fixed = ast.elements.map((element) => this.withTypes(element, recursions))
        const base = fixed.map(([valid]) => valid)
        const rest = ast.rest.flatMap((element) => this.withTypes(element, recursions))
        return [
          base,
          ...fixed.flatMap((values, at) => values.map((value) => base.with(at, value))),
          ...rest.map((value) => [...base, value]),
          ...rest
            .slice(0, 1)
            .flatMap((valid) =>
              aroundLimit(accepts(ast), (length) => Array.from({ length }, () => valid), 1, 256)
            )
        ]
      }
      default:
        return this.varyLeaf(ast)
    }
  }

  private varyObject(ast: SchemaAST.Objects, recursions: number): ReadonlyArray<unknown> {
    const fields = ast.propertySignatures.map(({ name, type }) => {
      const values = this.withTypes(type, recursions)
      return { name, values, valid: values.filter(accepts(type)), isOptional: SchemaAST.isOptional(type) }
    })
    const required = fields.filter(({ isOptional }) => !isOptional)
    const base = Object.fromEntries(required.map(({ name, valid }) => [name, valid[0]]))
    const mixed = () => Object.fromEntries(fields.map(({ name, valid }) => [name, this.pick(valid)]))
    return [
      base,
      ...fields.flatMap(({ name, values }) => values.map((value) => ({ ...base, [name]: value }))),
      ...required.map(({ name }) => Object.fromEntries(Object.entries(base).filter(([key]) => key !== name))),
      { ...base, excess: 1 },
      ...fields.map(mixed),
      ...ast.indexSignatures.flatMap(({ parameter, type }) => {
        const [keys, values] = [this.vary(parameter, recursions), this.withTypes(type, recursions)]
        return [
          ...keys.map((key) => ({ ...base, [String(key)]: values[0] })),
          ...values.map((value) => ({ ...base, [String(keys[0])]: value }))
        ]
      })
    ]
  }

  private varyLeaf(ast: SchemaAST.AST): ReadonlyArray<unknown> {
    const is = accepts(ast)
    const valid = [...this.hints.filter(is), ...this.arbitrary(ast, 2), ...types.filter(is)]
    switch (ast._tag) {
      case "String":
        return [...valid, ...strings, ...aroundLimit(is, (length) => "a".repeat(length), 1, maxLength)]
      case "Number": {
        const from = Math.round(Number(valid[0]))
        const limits = [-(2 ** 52), 2 ** 52].flatMap((to) => aroundLimit(is, (number) => number, from, to))
        return [...valid, ...numbers, ...limits]
      }
      case "BigInt":
        return [...valid, 0n, -1n, 2n ** 63n - 1n, 2n ** 63n, 2n ** 64n]
      case "Unknown":
      case "Any":
        return [...valid, ...numbers, ...strings]
      default:
        return valid
    }
  }

  /** Empty if Effect has no generator for the Schema, as for a function or a narrow filter. */
  private arbitrary(ast: SchemaAST.AST, count: number): ReadonlyArray<unknown> {
    return Effect.try(() => Arbitrary.schema(Schema.make<Schema.Codec<unknown>>(ast))).pipe(
      Effect.flatMap((all) =>
        Arbitrary.sampleEffect(all, { count, size: 4, seed: this.rng.within([0, 1e9]) })
      ),
      Effect.orElseSucceed(() => []),
      Effect.runSync
    )
  }
}

const accepts = (ast: SchemaAST.AST): ((value: unknown) => boolean) => {
  const is = Schema.is(Schema.make<Schema.Codec<unknown>>(ast))
  return (value) => is(value)
}

/**
 * The last accepted and the first rejected value on the way from `from` to `to`. A binary search also finds
 * the limit of a filter that does not declare it.
 */
const aroundLimit = <A>(
  is: (value: A) => boolean,
  make: (size: number) => A,
  from: number,
  to: number
): Array<A> => {
  if (!is(make(from)) || is(make(to))) return [make(to)]
  let [inside, outside] = [from, to]
  while (Math.abs(outside - inside) > 1) {
    const middle = inside + Math.trunc((outside - inside) / 2)
    if (is(make(middle))) inside = middle
    else outside = middle
  }
  return [make(inside), make(outside)]
}
