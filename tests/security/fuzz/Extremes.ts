/**
 * Draws valid transactions of the key-value store at and around its limits. The data stays below
 * `maxDataBytes`.
 */
import { Rng } from "@effect-raft/testing/internal/Rng"

const largeKeys = 24
export const largeValueBytes = 1_040_000
export const smallKeys = 10_000
export const maxDataBytes = 32 * 1024 * 1024

export interface Range {
  readonly from: string
  readonly to: string
}

/** An operation of a transaction, in a form that every API can send. */
export type Operation =
  | { readonly _tag: "Put"; readonly key: string; readonly bytes: number; readonly previous: boolean }
  | { readonly _tag: "Get"; readonly range: Range }
  | { readonly _tag: "Delete"; readonly range: Range }
  | { readonly _tag: "Txn"; readonly compared: Range; readonly then: ReadonlyArray<Operation> }

export const times = <A>(count: number, make: (at: number) => A): Array<A> =>
  Array.from({ length: count }, (_, at) => make(at))

const largeKey = (at: number) => `large/${at}`
export const allLargeKeys = times(largeKeys, largeKey)
export const smallKey = (at: number) => `small/${String(at).padStart(5, "0")}`

export class Extremes {
  private readonly rng = new Rng()

  constructor(seed: number) {
    this.rng.reset(seed, 0)
  }

  pick<A>(choices: ReadonlyArray<A>): A {
    return choices[this.rng.within([0, choices.length - 1])]!
  }

  /** A text of about this size in UTF-8, of characters that are costly or special somewhere. */
  text(bytes: number): string {
    const unit = this.pick(["a", "\uffff", "😀", "\0", "%", '"', "/", "\n"])
    return unit.repeat(Math.floor(bytes / Buffer.byteLength(unit)))
  }

  range(): Range {
    return this.pick([
      { from: "small/", to: "small0" },
      { from: "large/", to: "large0" },
      { from: "", to: "\u{10ffff}" },
      this.emptyRange()
    ])
  }

  /** A range without keys, whose bounds are at their limit or far beyond it. */
  private emptyRange(): Range {
    const from = `z${this.text(this.pick([10, 2040, 2040, 400_000]))}`
    return { from, to: `${from}z` }
  }

  /** Without the put that marks the transaction, so there is room for one more operation. */
  operations(): ReadonlyArray<Operation> {
    const put = (key: string, bytes: number): Operation => ({ _tag: "Put", key, bytes, previous: true })
    const nested = (depth: number): Operation =>
      depth === 0
        ? { _tag: "Get", range: this.range() }
        : { _tag: "Txn", compared: this.emptyRange(), then: [nested(depth - 1)] }
    const longKey = this.text(1000)
    return this.pick<() => ReadonlyArray<Operation>>([
      () => [{ _tag: "Get", range: this.range() }],
      () =>
        times(127, () => ({
          _tag: "Get",
          range: this.pick([
            { from: "small/", to: "small0" },
            { from: "large/", to: "large0" }
          ])
        })),
      () => [
        put(this.pick(allLargeKeys), this.pick([0, largeValueBytes, largeValueBytes, 2 * largeValueBytes]))
      ],
      () => [
        ...times(63, (at) => put(`long/${longKey}${at}`, 1)),
        ...times(64, (): Operation => ({ _tag: "Delete", range: { from: `z${longKey}${longKey}`, to: "{" } }))
      ],
      () => [{ _tag: "Delete", range: { from: "long/", to: "long0" } }],
      () => [nested(this.pick([7, 8, 100]))]
    ])()
  }
}
