/**
 * The version of the JavaScript engine, and the processor. ECMAScript does not fix the last digits of `**`
 * and of most `Math` functions, so the same handler can make another state if either of them changes. A node
 * records both with its digests and announces them to its peers, only to name them when states differ.
 */
import * as Schema from "effect/Schema"

/** The keys are also the names of transport attributes. A browser knows neither value. */
export const Platform = Schema.Struct({
  /** Such as "12.4.254.21-node.33 (Node.js 22)". */
  v8: Schema.optionalKey(Schema.String),
  /** Such as "x64" or "arm64". */
  processor: Schema.optionalKey(Schema.String)
})
export type Platform = typeof Platform.Type

/** What this node runs on, and what has computed the other state. */
export const Difference = Schema.Struct({ own: Schema.String, other: Schema.String })
export type Differences = { readonly [Key in keyof Platform]?: typeof Difference.Type | undefined }

// oxlint-disable-next-line no-restricted-globals -- the platform decides nothing, and appears only in messages
const globals = globalThis as {
  readonly process?: {
    readonly arch?: string
    readonly versions?: { readonly v8?: string; readonly node?: string }
  }
}

export const read = (): Platform => {
  const { node, v8 } = globals.process?.versions ?? {}
  const processor = globals.process?.arch
  return {
    ...(v8 !== undefined && { v8: node === undefined ? v8 : `${v8} (Node.js ${node.split(".")[0]})` }),
    ...(processor !== undefined && { processor })
  }
}

/**
 * An unknown value is not a difference. Nor is a value the cause if a node with the other state shares it.
 */
export const compare = (platform: Platform, others: ReadonlyArray<Platform>): Differences => {
  const findDifference = (key: keyof Platform) => {
    const own = platform[key]
    const values = others.map((other) => other[key])
    const other = values.find((value) => value !== undefined)
    return own === undefined || other === undefined || values.includes(own)
      ? undefined
      : { own, other: other.slice(0, 100) }
  }
  return { v8: findDifference("v8"), processor: findDifference("processor") }
}
