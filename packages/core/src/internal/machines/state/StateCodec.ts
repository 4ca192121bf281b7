/**
 * Encodes, decodes and digests an immutable state in steps of a few milliseconds, derived from its Schema.
 *
 * A small value is one `SchemaBinary` frame. A large container is opened: its small items are encoded in
 * batches, and its large ones are opened in turn (see `StateShape` and `StateFrames`). Fields are found by
 * name and union members by their tags, so a Schema can evolve as it can with `SchemaBinary`.
 */
import { constVoid, identity, memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import type { BinaryCodec } from "../../../BinaryCodec.ts"
import * as LoneSurrogates from "./LoneSurrogates.ts"
import * as ShapeDigest from "./ShapeDigest.ts"
import { type Frame, FrameReader, toChunks } from "./StateFrames.ts"
import * as Shape from "./StateShape.ts"

/** `step` and `finish` throw if the bytes are invalid. */
export interface Decoder<State> {
  /** Queues the next bytes, which may be cut anywhere. */
  readonly add: (chunk: Uint8Array) => void
  /** Decodes some of the queued bytes. Returns whether it should be called again before the next `add`. */
  readonly step: () => boolean
  /** Decodes what is still queued, and returns the state. */
  readonly finish: () => State
}

export const make = <State, E>({ ast }: Schema.ConstraintCodec<State, E>) => ({
  /**
   * Returns at once; each chunk is encoded when it is consumed. The iterator throws if the state does not
   * match the Schema, or could not be decoded again.
   */
  encode: (state: State): Iterable<Uint8Array> => ({
    [Symbol.iterator]: () => toChunks(framesOfState(ast, state))
  }),
  decoder: () => decoder(ast) as Decoder<State>,
  /** Equal states have equal digests, whatever the order within their maps, sets and records. */
  digest: (state: State) => ShapeDigest.make(ast, state)
})

/**
 * A codec whose `encode` also throws if `decode` rejects the bytes, for example because a value is nested too
 * deeply. A snapshot that cannot be decoded would stop every node that starts from it.
 */
const verified = <A>({ decode, encode }: BinaryCodec<A>): BinaryCodec<A> => ({
  encode: (value) => {
    const bytes = encode(value)
    decode(bytes)
    return bytes
  },
  decode
})

const makeCodec = memoize((ast: AST.AST) => verified(LoneSurrogates.makeCodec(keepRecordOrder(ast))))

const makeBatchCodec = memoize(({ item }: Shape.Collection) =>
  makeCodec(Schema.Array(Shape.schemaOf(item)).ast)
)

/**
 * A Schema with the same values, whose encoding has the order of every Record in it. `SchemaBinary` sorts the
 * keys, so a handler that takes the first entry of `Object.entries` would take another one on a restored
 * node. Here a Record is encoded as a list of entries.
 */
const keepRecordOrder: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  const rebuilt = Shape.mapEncoded(ast, keepRecordOrder)
  if (ast.encoding !== undefined || !AST.isObjects(rebuilt) || rebuilt.propertySignatures.length > 0)
    return rebuilt
  const [index, ...others] = rebuilt.indexSignatures
  if (index === undefined || others.length > 0) return rebuilt
  const entry = Schema.Tuple([Schema.String, Shape.schemaOf(AST.toEncoded(index.type))])
  // The entries are wrapped in a Struct, so that a union can still tell the Record from an Array.
  // The context has the optionality and id of a field.
  const { propertySignatures } = Schema.Struct({ entries: Schema.Array(entry) }).ast
  const stored = new AST.Objects(propertySignatures, [], undefined, undefined, undefined, ast.context)
  return Shape.withEncoding(rebuilt, [new AST.Link(stored, asEntries)])
})

const asEntries = SchemaTransformation.transform({
  decode: ({ entries }: { readonly entries: ReadonlyArray<readonly [string, unknown]> }): object =>
    Object.fromEntries(entries),
  encode: (record) => ({ entries: Object.entries(record) })
})

/**
 * A container within unions and transformations. `finish` runs their checks, and returns the outermost value.
 */
interface FoundContainer {
  readonly container: Shape.Container
  readonly finish: (value: unknown) => unknown
}

const findContainer = (
  ast: AST.AST,
  accepts: (container: Shape.Container) => boolean
): FoundContainer | undefined => {
  const shape = Shape.of(ast)
  const within = (
    found: FoundContainer | undefined,
    outer: FoundContainer["finish"]
  ): FoundContainer | undefined =>
    found && { container: found.container, finish: (value) => outer(found.finish(value)) }
  switch (shape._tag) {
    case "Opaque":
      return undefined
    case "Transformed":
      return within(findContainer(shape.inner, accepts), shape.wrap)
    case "Choice":
      return within(
        shape.members.map((member) => findContainer(member, accepts)).find(Boolean),
        checksOf(ast)
      )
    case "Collection":
    case "Fields":
      return accepts(shape) ? { container: shape, finish: checksOf(ast) } : undefined
  }
}

const checksOf = memoize(({ checks }: AST.AST): FoundContainer["finish"] =>
  checks === undefined ? identity : Schema.decodeSync(Schema.Unknown.check(...checks))
)

// --- encoding -----------------------------------------------------------------------------------------

/** Deeper values are not opened, which bounds the recursion, also for a cyclic value. */
const maxDepth = 64

interface Opened {
  readonly container: Shape.Container
  readonly value: unknown
}

const containerOf = (ast: AST.AST, value: unknown): Opened | undefined => {
  const shape = Shape.of(ast)
  if (shape._tag === "Opaque") return undefined
  if (shape._tag === "Transformed") return containerOf(shape.inner, shape.unwrap(value))
  if (shape._tag !== "Choice") return shape.is(value) ? { container: shape, value } : undefined
  const member = Shape.memberOf(shape, value)
  return member && containerOf(member, value)
}

/** Opens a large value, if a decoder will find the same container and accept its content. */
const open = (ast: AST.AST, value: unknown, units: number, depth: number): Opened | undefined => {
  const opened = units > Shape.stepUnits && depth < maxDepth ? containerOf(ast, value) : undefined
  if (opened === undefined) return undefined
  const found = findContainer(ast, ({ id }) => id === opened.container.id)
  if (found?.container !== opened.container) return undefined
  found.finish(opened.value)
  return opened
}

function* framesOfState(ast: AST.AST, state: unknown): Generator<Frame> {
  const opened = open(ast, state, Shape.unitsOf(state), 0)
  if (opened === undefined) yield { kind: "Whole", payload: makeCodec(ast).encode(state) }
  else yield* framesOf(opened, 1)
}

function* framesOf({ container, value }: Opened, depth: number): Generator<Frame> {
  yield { kind: "Open", payload: textEncoder.encode(container.id) }
  if (container._tag === "Fields") yield* framesOfFields(container, value as Values, depth)
  else yield* framesOfItems(container, value, depth)
  yield { kind: "Close", payload: new Uint8Array(0) }
}

type Values = Record<string, unknown>

function* framesOfFields({ fields }: Shape.Fields, values: Values, depth: number): Generator<Frame> {
  for (const { asStruct, ast, label, name } of fields) {
    yield { kind: "Field", payload: textEncoder.encode(label) }
    const value = values[name]
    const opened = open(ast, value, Shape.unitsOf(value), depth)
    if (opened !== undefined) yield* framesOf(opened, depth + 1)
    else yield { kind: "Items", payload: makeCodec(asStruct).encode(name in values ? { [name]: value } : {}) }
  }
}

function* framesOfItems(collection: Shape.Collection, value: unknown, depth: number): Generator<Frame> {
  const batch: Array<unknown> = []
  let batchUnits = 0
  const flush = (): Frame => {
    batchUnits = 0
    return { kind: "Items", payload: makeBatchCodec(collection).encode(batch.splice(0)) }
  }
  for (const item of collection.items(value as never)) {
    const units = Shape.unitsOf(item)
    if (batch.length > 0 && batchUnits + units > Shape.stepUnits) yield flush()
    const opened = open(collection.item, item, units, depth)
    if (opened !== undefined) yield* framesOf(opened, depth + 1)
    else {
      batch.push(item)
      batchUnits += units
    }
  }
  if (batch.length > 0) yield flush()
}

const textEncoder = new TextEncoder()
const textDecoder = new TextDecoder()

// --- decoding -----------------------------------------------------------------------------------------

/** A container that is being decoded. */
interface Level {
  /** The Schema of a container that opens within this one; `undefined` if this Schema does not have it. */
  readonly child: () => AST.AST | undefined
  readonly addChild: (value: unknown) => void
  readonly add: (frame: Frame) => void
  readonly finish: () => unknown
}

const invalid = (detail: string) => new Error(`invalid encoded state: ${detail}`)

/** Ignores a container that the Schema no longer has. */
const skipped: Level = { child: () => undefined, addChild: constVoid, add: constVoid, finish: constVoid }

const levelOf = (ast: AST.AST | undefined, id: string): Level => {
  if (ast === undefined) return skipped
  const found = findContainer(ast, (container) => container.id === id)
  if (found === undefined) throw invalid(`it has a "${id}" where the Schema expects a different type`)
  const { container, finish } = found
  const level = container._tag === "Fields" ? levelOfFields(container) : levelOfItems(container)
  return { ...level, finish: () => finish(level.finish()) }
}

const levelOfItems = (collection: Shape.Collection): Level => {
  const { add, finish } = collection.builder()
  return {
    child: () => collection.item,
    addChild: (item) => add(item as never),
    add: ({ kind, payload }) => {
      if (kind !== "Items") throw invalid(`unexpected ${kind} frame in a collection`)
      for (const item of makeBatchCodec(collection).decode(payload) as Array<never>) add(item)
    },
    finish: () => {
      const value = finish()
      if (!collection.is(value)) throw invalid("an array has too few items")
      return value
    }
  }
}

const levelOfFields = ({ empty, fields }: Shape.Fields): Level => {
  const values = empty() as Values
  const missing = new Set(fields)
  let field: Shape.Field | undefined
  return {
    child: () => field?.ast,
    addChild: (value) => {
      if (field !== undefined) values[field.name] = value
    },
    add: ({ kind, payload }) => {
      if (kind === "Field") {
        const label = textDecoder.decode(payload)
        field = fields.find((known) => known.label === label)
        if (field !== undefined) missing.delete(field)
      } else if (field !== undefined) Object.assign(values, makeCodec(field.asStruct).decode(payload))
    },
    finish: () => {
      // Adds the default of a new field, or throws if it is required.
      for (const { asStruct } of missing)
        Object.assign(values, Schema.decodeSync(Shape.schemaOf(asStruct))({}))
      return values
    }
  }
}

const decoder = (ast: AST.AST): Decoder<unknown> => {
  const reader = new FrameReader()
  const levels: Array<Level> = []
  let result: { readonly state: unknown } | undefined

  const take = (frame: Frame): void => {
    const level = levels.at(-1)
    if (result !== undefined) throw invalid("it continues after its end")
    if (frame.kind === "Open")
      levels.push(levelOf(level ? level.child() : ast, textDecoder.decode(frame.payload)))
    else if (level === undefined) {
      if (frame.kind !== "Whole") throw invalid(`it begins with a ${frame.kind} frame`)
      result = { state: makeCodec(ast).decode(frame.payload) }
    } else if (frame.kind === "Close") {
      const value = levels.pop()!.finish()
      if (levels.length === 0) result = { state: value }
      else levels.at(-1)!.addChild(value)
    } else level.add(frame)
  }

  const step = (): boolean => {
    for (let frame = reader.next(); frame !== undefined; frame = reader.next()) {
      take(frame)
      if (frame.kind === "Items") return !reader.isEmpty
    }
    return false
  }

  return {
    add: (chunk) => reader.add(chunk),
    step,
    finish: () => {
      while (step());
      if (result === undefined || !reader.isEmpty) throw invalid("it is truncated")
      return result.state
    }
  }
}
