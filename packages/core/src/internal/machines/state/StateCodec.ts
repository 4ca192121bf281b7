/**
 * Encodes, decodes and digests the immutable state of an in-memory state machine, given only its Schema.
 * Encoding a large state in one call would block the event loop for seconds, and cost the cluster its leader.
 * So the work is done in _steps_ of a few milliseconds.
 *
 * A small state is encoded by `SchemaBinary` in one piece. A large _container_ (a Struct, a Tuple or a
 * collection) is _opened_, which means that it is written piece by piece: its small items are encoded in
 * batches, and its large ones are opened in turn. `StateShape` says how to take a value apart and how much
 * work it is, and `StateFrames` defines the resulting bytes.
 *
 * The decoder finds fields by their names or field ids, and the members of a union by their tags. So a Schema
 * can evolve in the same ways as with `SchemaBinary`.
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

/** Decodes one state from a sequence of chunks. `step` and `finish` throw if the bytes are invalid. */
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
  decoder: () => makeDecoder(ast) as Decoder<State>,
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

/**
 * The codec for a value that is encoded in one piece. Unlike plain `SchemaBinary`, it preserves lone
 * surrogates and the order of Records.
 */
const makeCodec = memoize((ast: AST.AST) => verified(LoneSurrogates.makeCodec(keepRecordOrder(ast))))

/** The codec for an array of some of a collection's items. */
const makeBatchCodec = memoize(({ item }: Shape.Collection) =>
  makeCodec(Schema.Array(Shape.schemaOf(item)).ast)
)

/**
 * Returns a Schema for the same values that encodes every Record as a list of entries, which preserves the
 * order of its keys. `SchemaBinary` would sort them. A handler that takes the first of `Object.entries` would
 * then get a different entry on a node that has restored a snapshot.
 */
const keepRecordOrder: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  const rebuilt = Shape.mapEncoded(ast, keepRecordOrder)
  // Only a plain Record is changed: an object without a transformation or named fields, and with one index
  // signature.
  if (ast.encoding !== undefined || !AST.isObjects(rebuilt) || rebuilt.propertySignatures.length > 0)
    return rebuilt
  const [index, ...others] = rebuilt.indexSignatures
  if (index === undefined || others.length > 0) return rebuilt
  const entry = Schema.Tuple([Schema.String, Shape.schemaOf(AST.toEncoded(index.type))])
  // The entries are wrapped in a Struct, so that a union can still tell the Record from an Array.
  const { propertySignatures } = Schema.Struct({ entries: Schema.Array(entry) }).ast
  // If the Record is a field, its context says whether it is optional and has its field id, so it must be
  // kept.
  const stored = new AST.Objects(propertySignatures, [], undefined, undefined, undefined, ast.context)
  return Shape.withEncoding(rebuilt, [new AST.Link(stored, asEntries)])
})

const asEntries = SchemaTransformation.transform({
  decode: ({ entries }: { readonly entries: ReadonlyArray<readonly [string, unknown]> }): object =>
    Object.fromEntries(entries),
  encode: (record) => ({ entries: Object.entries(record) })
})

/** A container that a Schema describes, either directly or inside unions and transformations. */
interface FoundContainer {
  readonly container: Shape.Container
  /**
   * Turns an assembled container into a value of that Schema, by running the checks and transformations from
   * the inside out. Throws if one of them rejects the value.
   */
  readonly finish: (value: unknown) => unknown
}

/**
 * Finds the first container with this id that a value of the Schema can be. This is how the decoder
 * interprets an `Open` frame.
 */
const findContainer = (ast: AST.AST, id: string): FoundContainer | undefined => {
  const shape = Shape.of(ast)
  switch (shape._tag) {
    case "Opaque":
      return undefined
    case "Transformed":
      return withOuterFinish(findContainer(shape.inner, id), shape.wrap)
    case "Choice": {
      const inMembers = shape.members.map((member) => findContainer(member, id))
      return withOuterFinish(inMembers.find(Boolean), makeChecker(ast))
    }
    case "Collection":
    case "Fields":
      return shape.id === id ? { container: shape, finish: makeChecker(ast) } : undefined
  }
}

const withOuterFinish = (
  found: FoundContainer | undefined,
  outer: FoundContainer["finish"]
): FoundContainer | undefined =>
  found && { container: found.container, finish: (value) => outer(found.finish(value)) }

/**
 * Returns a function that runs only the Schema's own checks, and not those of its children. It returns its
 * argument, or throws.
 */
const makeChecker = memoize(({ checks }: AST.AST): FoundContainer["finish"] =>
  checks === undefined ? identity : Schema.decodeSync(Schema.Unknown.check(...checks))
)

// --- encoding -----------------------------------------------------------------------------------------

/** Deeper values are not opened, which bounds the recursion, also for a cyclic value. */
const maxDepth = 64

/** A value as a container, after its transformations have been undone. */
interface OpenedValue {
  readonly container: Shape.Container
  readonly value: unknown
}

/** Follows the transformations and unions of the Schema to the container that this value is, if it is one. */
const containerOf = (ast: AST.AST, value: unknown): OpenedValue | undefined => {
  const shape = Shape.of(ast)
  switch (shape._tag) {
    case "Opaque":
      return undefined
    case "Transformed":
      return containerOf(shape.inner, shape.unwrap(value))
    case "Choice": {
      const member = Shape.memberOf(shape, value)
      return member && containerOf(member, value)
    }
    case "Collection":
    case "Fields":
      return shape.is(value) ? { container: shape, value } : undefined
  }
}

/**
 * Opens a value whose `units` of work exceed one step. Returns `undefined` if the value is to be encoded in
 * one piece.
 */
const tryOpen = (ast: AST.AST, value: unknown, units: number, depth: number): OpenedValue | undefined => {
  const shouldOpen = units > Shape.stepUnits && depth < maxDepth
  const opened = shouldOpen ? containerOf(ast, value) : undefined
  if (opened === undefined) return undefined
  // The decoder has only the id to go by. If an earlier member of a union has the same id, it would choose
  // that one.
  const found = findContainer(ast, opened.container.id)
  if (found?.container !== opened.container) return undefined
  // Run the checks and transformations that the decoder will run. If they throw, it could not read the
  // snapshot.
  found.finish(opened.value)
  return opened
}

function* framesOfState(ast: AST.AST, state: unknown): Generator<Frame> {
  const opened = tryOpen(ast, state, Shape.unitsOf(state), 0)
  if (opened === undefined) yield { kind: "Whole", payload: makeCodec(ast).encode(state) }
  else yield* framesOf(opened, 1)
}

function* framesOf({ container, value }: OpenedValue, depth: number): Generator<Frame> {
  yield { kind: "Open", payload: textEncoder.encode(container.id) }
  if (container._tag === "Fields") yield* framesOfFields(container, value as FieldValues, depth)
  else yield* framesOfItems(container, value, depth)
  yield { kind: "Close", payload: new Uint8Array(0) }
}

type FieldValues = Record<string, unknown>

function* framesOfFields({ fields }: Shape.Fields, values: FieldValues, depth: number): Generator<Frame> {
  for (const { asStruct, ast, label, name } of fields) {
    yield { kind: "Field", payload: textEncoder.encode(label) }
    const value = values[name]
    const opened = tryOpen(ast, value, Shape.unitsOf(value), depth)
    if (opened !== undefined) {
      yield* framesOf(opened, depth + 1)
    } else {
      // The value is encoded in a Struct of its own, which can also express that the field is absent.
      const struct = name in values ? { [name]: value } : {}
      yield { kind: "Items", payload: makeCodec(asStruct).encode(struct) }
    }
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
    // An item that will be opened exceeds a step by itself, so this also writes the batch before it, which
    // keeps the items in order.
    if (batch.length > 0 && batchUnits + units > Shape.stepUnits) yield flush()
    const opened = tryOpen(collection.item, item, units, depth)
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

/**
 * A container that is being decoded. The decoder has a stack of these, one for each `Open` frame that has not
 * been closed yet.
 */
interface Level {
  /**
   * The Schema for a container that opens next within this one. It is `undefined` within a field that the
   * Schema no longer has.
   */
  readonly childAst: () => AST.AST | undefined
  /** Adds the value of such a container when it is closed. */
  readonly addChild: (value: unknown) => void
  /** Adds a frame that is neither `Open` nor `Close`. */
  readonly add: (frame: Frame) => void
  /** Returns the assembled value, at the `Close` frame. */
  readonly finish: () => unknown
}

const invalid = (detail: string) => new Error(`invalid encoded state: ${detail}`)

/** Ignores a container that the Schema no longer has. */
const skippedLevel: Level = {
  childAst: () => undefined,
  addChild: constVoid,
  add: constVoid,
  finish: constVoid
}

const makeLevel = (ast: AST.AST | undefined, id: string): Level => {
  if (ast === undefined) return skippedLevel
  const found = findContainer(ast, id)
  if (found === undefined) throw invalid(`it has a "${id}" where the Schema expects a different type`)
  const { container, finish } = found
  const level = container._tag === "Fields" ? makeFieldsLevel(container) : makeCollectionLevel(container)
  return { ...level, finish: () => finish(level.finish()) }
}

const makeCollectionLevel = (collection: Shape.Collection): Level => {
  const { add, finish } = collection.builder()
  return {
    childAst: () => collection.item,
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

const makeFieldsLevel = ({ empty, fields }: Shape.Fields): Level => {
  const values = empty() as FieldValues
  /** The fields of the Schema for which no `Field` frame has come yet. */
  const missingFields = new Set(fields)
  /**
   * The field that the latest `Field` frame has named. It is `undefined` if the Schema no longer has that
   * field, whose value is then skipped.
   */
  let field: Shape.Field | undefined
  return {
    childAst: () => field?.ast,
    addChild: (value) => {
      if (field !== undefined) values[field.name] = value
    },
    add: ({ kind, payload }) => {
      if (kind === "Field") {
        const label = textDecoder.decode(payload)
        field = fields.find((known) => known.label === label)
        if (field !== undefined) missingFields.delete(field)
      } else if (field !== undefined) {
        Object.assign(values, makeCodec(field.asStruct).decode(payload))
      }
    },
    finish: () => {
      // These fields were added to the Schema after the state was encoded. Decoding an empty Struct gives
      // such a field its default, or throws if it is required.
      for (const { asStruct } of missingFields)
        Object.assign(values, Schema.decodeSync(Shape.schemaOf(asStruct))({}))
      return values
    }
  }
}

const makeDecoder = (ast: AST.AST): Decoder<unknown> => {
  const reader = new FrameReader()
  /** The open containers, with the innermost one last. */
  const levels: Array<Level> = []
  /** Set when the state is complete. It is wrapped, because the state itself may be `undefined`. */
  let result: { readonly state: unknown } | undefined

  const openContainer = (id: string): void => {
    const parent = levels.at(-1)
    levels.push(makeLevel(parent === undefined ? ast : parent.childAst(), id))
  }

  const closeContainer = (): void => {
    const value = levels.pop()!.finish()
    const parent = levels.at(-1)
    if (parent === undefined) result = { state: value }
    else parent.addChild(value)
  }

  const decodeFrame = (frame: Frame): void => {
    if (result !== undefined) throw invalid("it continues after its end")
    if (frame.kind === "Open") return openContainer(textDecoder.decode(frame.payload))
    const level = levels.at(-1)
    if (level === undefined) {
      if (frame.kind !== "Whole") throw invalid(`it begins with a ${frame.kind} frame`)
      result = { state: makeCodec(ast).decode(frame.payload) }
      return
    }
    if (frame.kind === "Close") closeContainer()
    else level.add(frame)
  }

  /**
   * Decodes the complete frames up to and including the next `Items` frame, which is one step's worth of
   * work.
   */
  const step = (): boolean => {
    for (let frame = reader.next(); frame !== undefined; frame = reader.next()) {
      decodeFrame(frame)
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
