/**
 * Decodes a state that `StateCodec` has encoded, in steps of a few milliseconds, so that a large state does
 * not block the event loop. The input is a sequence of frames (see `StateFrames`). A small state is one
 * `Whole` frame. In a large one, each _container_ (a Struct, a Tuple or a collection) lies between an `Open`
 * and a `Close` frame, and is assembled from the frames in between.
 *
 * The decoder finds fields by their names or field ids, and the members of a union by their tags. So a Schema
 * can evolve in the same ways as with `SchemaBinary`.
 */
import { constVoid } from "effect/Function"
import * as Schema from "effect/Schema"
import type * as AST from "effect/SchemaAST"
import { schemaOf } from "./AstTools.ts"
import { type Frame, FrameReader } from "./StateFrames.ts"
import { findContainer, makeBatchCodec, makeCodec } from "./StatePieces.ts"
import type * as Shape from "./StateShape.ts"

/** Decodes one state from a sequence of chunks. `step` and `finish` throw if the bytes are invalid. */
export interface Decoder<State> {
  /** Queues the next bytes, which may be cut anywhere. */
  readonly add: (chunk: Uint8Array) => void
  /** Decodes some of the queued bytes. Returns whether it should be called again before the next `add`. */
  readonly step: () => boolean
  /** Decodes what is still queued, and returns the state. */
  readonly finish: () => State
}

export const makeDecoder = (ast: AST.AST): Decoder<unknown> => {
  const reader = new FrameReader()
  /** The open containers, with the innermost one last. */
  const levels: Array<Level> = []
  /** Set when the state is complete. It is wrapped, because the state itself may be `undefined`. */
  let result: { readonly state: unknown } | undefined

  const openContainer = (id: string): void => {
    const parent = levels.at(-1)
    levels.push(makeLevel(parent === undefined ? ast : parent.childAst(), id))
  }

  const closeContainer = (innermost: Level): void => {
    levels.pop()
    const value = innermost.finish()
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
    if (frame.kind === "Close") closeContainer(level)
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
      let hasMore = true
      while (hasMore) hasMore = step()
      if (result === undefined || !reader.isEmpty) throw invalid("it is truncated")
      return result.state
    }
  }
}

const textDecoder = new TextDecoder()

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
  const values = empty() as Record<string, unknown>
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
        Object.assign(values, Schema.decodeSync(schemaOf(asStruct))({}))
      return values
    }
  }
}
