/**
 * Draws well-formed transactions of the key-value store whose size is near or beyond the store's limits.
 * `requests.hunt.ts` sends them to real nodes, and checks the answers and the nodes' use of memory.
 *
 * The hunt first fills the store with a few large values under `large/`, and many small ones under `small/`.
 * The transactions read and overwrite these, and also create and delete long keys under `long/`.
 */
import { Rng } from "@effect-raft/testing/internal/Rng"

const largeKeyCount = 24
/** A little less than 1 MiB. One such value fits into a command, and one of twice the size does not. */
export const largeValueBytes = 1_040_000
/** How many keys there are under `small/`. */
export const smallKeyCount = 10_000
/** The data in the store stays below this size, whichever transactions are drawn. */
export const maxDataBytes = 32 * 1024 * 1024

/** A transaction may have 128 operations. The hunt adds one of its own, to see whether it was applied. */
const maxOperations = 127

/** The keys from `from` up to, but not including, `to`. */
export interface Range {
  readonly from: string
  readonly to: string
}

/**
 * An operation of a transaction, in a form that does not depend on the API that sends it. A `Put` writes a
 * value of `bytes` bytes, and with `previous` it asks for the old entry. A nested `Txn` runs `then` if the
 * range `compared` has no keys.
 */
export type Operation =
  | { readonly _tag: "Put"; readonly key: string; readonly bytes: number; readonly previous: boolean }
  | { readonly _tag: "Get"; readonly range: Range }
  | { readonly _tag: "Delete"; readonly range: Range }
  | { readonly _tag: "Txn"; readonly compared: Range; readonly then: ReadonlyArray<Operation> }

/** An array of `count` items, each of which is made from its index. */
export const times = <A>(count: number, make: (at: number) => A): Array<A> =>
  Array.from({ length: count }, (_, at) => make(at))

const largeKey = (at: number) => `large/${at}`
export const allLargeKeys = times(largeKeyCount, largeKey)
export const smallKey = (at: number) => `small/${String(at).padStart(5, "0")}`

// "0" is the character after "/", so each of these ranges has exactly the keys with its prefix.
const smallRange: Range = { from: "small/", to: "small0" }
const largeRange: Range = { from: "large/", to: "large0" }
const longRange: Range = { from: "long/", to: "long0" }
const wholeRange: Range = { from: "", to: "\u{10ffff}" }

const put = (key: string, bytes: number): Operation => ({ _tag: "Put", key, bytes, previous: true })

/** A seeded source of ranges and transactions. */
export class Extremes {
  private readonly rng = new Rng()

  constructor(seed: number) {
    this.rng.reset(seed, 0)
  }

  pick<A>(choices: ReadonlyArray<A>): A {
    return choices[this.rng.within([0, choices.length - 1])]!
  }

  /**
   * A text of about this size in UTF-8. It repeats one character, which may take several bytes, or need
   * escaping in a URL or in JSON.
   */
  text(bytes: number): string {
    const character = this.pick(["a", "\uffff", "😀", "\0", "%", '"', "/", "\n"])
    return character.repeat(Math.floor(bytes / Buffer.byteLength(character)))
  }

  /** A range with many keys, with large values, with both, or with no keys at all. */
  range(): Range {
    return this.pick([smallRange, largeRange, wholeRange, this.emptyRange()])
  }

  /** The operations of one transaction. There are at most `maxOperations`. */
  operations(): ReadonlyArray<Operation> {
    const longText = this.text(1000)

    const readOneRange = (): Array<Operation> => [{ _tag: "Get", range: this.range() }]
    const readManyRanges = () =>
      times<Operation>(maxOperations, () => ({ _tag: "Get", range: this.pick([smallRange, largeRange]) }))
    const overwriteLargeValue = () => [
      put(this.pick(allLargeKeys), this.pick([0, largeValueBytes, largeValueBytes, 2 * largeValueBytes]))
    ]
    // The 63 puts and 64 deletions add up to `maxOperations`. "{" is the character after "z", so the
    // deletions have a long bound, but leave the data alone.
    const useLongKeys = () => [
      ...times(63, (at) => put(`long/${longText}${at}`, 1)),
      ...times<Operation>(64, () => ({ _tag: "Delete", range: { from: `z${longText}${longText}`, to: "{" } }))
    ]
    const deleteLongKeys = (): Array<Operation> => [{ _tag: "Delete", range: longRange }]
    // The store allows a depth of 8, including the outermost transaction. So only 7 is within the limit.
    const nestDeeply = () => [this.nestedRead(this.pick([7, 8, 100]))]

    const drawOperations = this.pick([
      readOneRange,
      readManyRanges,
      overwriteLargeValue,
      useLongKeys,
      deleteLongKeys,
      nestDeeply
    ])
    return drawOperations()
  }

  /** A read inside `depth` nested transactions, each of which compares an empty range. */
  private nestedRead(depth: number): Operation {
    if (depth === 0) return { _tag: "Get", range: this.range() }
    return { _tag: "Txn", compared: this.emptyRange(), then: [this.nestedRead(depth - 1)] }
  }

  /** A range without keys. Its bounds are short, long, or far longer than the store allows. */
  private emptyRange(): Range {
    const from = `z${this.text(this.pick([10, 2040, 2040, 400_000]))}`
    return { from, to: `${from}z` }
  }
}
