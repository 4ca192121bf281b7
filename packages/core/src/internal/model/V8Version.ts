/**
 * The version of the JavaScript engine. ECMAScript does not fix the last digits of `**` and of most `Math` functions, so the
 * same handler can make another state after an upgrade of Node.js. A node records the version with its digests and announces
 * it to its peers, only to name it when states differ.
 */
import * as Schema from "effect/Schema"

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

/** The version of this node, and the one that has computed the other state. */
export const Difference = Schema.Struct({ own: Schema.String, other: Schema.String })
export type Difference = typeof Difference.Type

/** `undefined` if a node with this very version has the other state too: then V8 is not the cause. */
export const findDifference = (
  own: string | undefined,
  others: ReadonlyArray<string | undefined>
): Difference | undefined => {
  const other = others.find((version) => version !== undefined)
  return own === undefined || other === undefined || others.includes(own)
    ? undefined
    : { own, other: other.slice(0, 100) }
}

/** Why two databases differ. No handler runs when their entries are applied, so neither a handler nor V8 can be the cause. */
export const databaseCause = "one of them is damaged, or the nodes have different versions of SQLite"

/** Why two states differ, as the end of a sentence. */
export const describeCause = (v8: Difference | undefined): string =>
  v8 === undefined
    ? "a handler was edited, or is not deterministic"
    : `this node runs on V8 ${v8.own}, but the other state was computed on V8 ${v8.other}. ` +
      "Results of **, Math and Intl can differ between them, even if no handler was edited"
