/**
 * The version of the JavaScript engine. ECMAScript does not fix the last digits of `**` and of most `Math`
 * functions, so the same handler can make another state after an upgrade of Node.js. A node records the
 * version with its digests and announces it to its peers, only to name it when states differ.
 */
import * as Schema from "effect/Schema"

/** The version of V8 on this node, and the one that has computed the other state. */
export const V8Difference = Schema.Struct({ own: Schema.String, other: Schema.String })
export type V8Difference = typeof V8Difference.Type

// oxlint-disable-next-line no-restricted-globals -- the version decides nothing, and appears only in messages
const globals = globalThis as {
  readonly process?: { readonly versions?: { readonly v8?: string; readonly node?: string } }
}

/** Such as "12.4.254.21-node.33 (Node.js 22)"; `undefined` in a browser. */
export const read = (): string | undefined => {
  const { node, v8 } = globals.process?.versions ?? {}
  return v8 === undefined || node === undefined ? v8 : `${v8} (Node.js ${node.split(".")[0]})`
}

/** The transport attribute by which a node announces its version. */
export const attribute = "v8"

/** `undefined` if a node with this very version has the other state too: then V8 is not the cause. */
export const findDifference = (
  own: string | undefined,
  others: ReadonlyArray<string | undefined>
): V8Difference | undefined => {
  const other = others.find((version) => version !== undefined)
  return own === undefined || other === undefined || others.includes(own)
    ? undefined
    : { own, other: other.slice(0, 100) }
}
