/**
 * The _platform_ of a node: the version of its JavaScript engine, and the architecture of its processor.
 *
 * ECMAScript does not specify the last digits of `**` and of most `Math` functions, so the same handler can
 * compute a different state on a different platform. A node therefore stores its platform with the digests of
 * its state, and announces it to its peers. When two states turn out to differ, the error message names a
 * difference in platform as a possible cause. No decision depends on the platform.
 */
import * as Schema from "effect/Schema"

/**
 * The field names are also the names of the attributes that a node announces to its peers, so a peer's
 * attributes can be used as a `Platform`. In a browser, both fields are absent.
 */
export const Platform = Schema.Struct({
  /** Such as "12.4.254.21-node.33 (Node.js 22)". */
  v8: Schema.optionalKey(Schema.String),
  /** Such as "x64" or "arm64". */
  processor: Schema.optionalKey(Schema.String)
})
export type Platform = typeof Platform.Type

/** One field of the platform: its value on this node, and its value where the other state was computed. */
export const Difference = Schema.Struct({ own: Schema.String, other: Schema.String })

/** A `Difference` for each field of the platform that could explain why two states differ. */
export type Differences = { readonly [Key in keyof Platform]?: typeof Difference.Type | undefined }

// oxlint-disable-next-line no-restricted-globals -- the platform decides nothing, and appears only in messages
const globals = globalThis as {
  readonly process?: {
    readonly arch?: string
    readonly versions?: { readonly v8?: string; readonly node?: string }
  }
}

/**
 * The other platform's values come from a peer or from disk, so they are cut before they go into a message.
 */
const maxValueLength = 100

/** The platform of this process. */
export const read = (): Platform => {
  const { node, v8 } = globals.process?.versions ?? {}
  const processor = globals.process?.arch
  const nodeSuffix = node === undefined ? "" : ` (Node.js ${node.split(".")[0]})`
  return {
    ...(v8 !== undefined && { v8: `${v8}${nodeSuffix}` }),
    ...(processor !== undefined && { processor })
  }
}

/**
 * Finds the fields that could explain why this node's state differs from a state that was computed on each of
 * the `others`.
 */
export const compare = (platform: Platform, others: ReadonlyArray<Platform>): Differences => {
  const findDifference = (key: keyof Platform) => {
    const own = platform[key]
    const otherValues = others.map((other) => other[key])
    const other = otherValues.find((value) => value !== undefined)
    // An unknown value does not count as a difference.
    if (own === undefined || other === undefined) return undefined
    // If the other state was also computed with this node's value, that value cannot be the cause.
    if (otherValues.includes(own)) return undefined
    return { own, other: other.slice(0, maxValueLength) }
  }
  return { v8: findDifference("v8"), processor: findDifference("processor") }
}
