/**
 * Tells whether a live query's handler has returned the same result as in its previous run. `LiveQueries.ts`
 * then reuses the previous answer, because encoding a result costs several times as much as comparing it.
 *
 * The result itself can't be kept for the comparison. It may be a part of a mutable state, or an object that
 * the handler reuses, and would then always equal itself. So this file keeps a flat list of the result's
 * prototypes, keys and primitive values, which nothing can modify.
 *
 * That works only for plain objects, arrays and `Option`s. Any other object, such as a `Date`, a `Map` or an
 * instance of a class, may hide its contents, so a result with one always counts as changed.
 */
import * as Option from "effect/Option"

/**
 * A larger result is not copied, because `KeptAnswers` does not count the memory of copies. The limit also
 * ends the walk through a result that refers to itself.
 */
const maxCopyBytes = 4096

/** What one entry of the list takes, apart from the characters of a string. */
const entryBytes = 8

export class ResultCopy {
  /** The copy of the last result. `update` overwrites it entry by entry. */
  private readonly entries: Array<unknown> = []
  /**
   * Set when a result could not be copied. The query's later results are probably alike, so none is tried.
   */
  private hasGivenUp = false
  // These three describe the current call of `update`.
  private count = 0
  private bytes = 0
  private hasChanged = false

  /**
   * Replaces the copy with one of `result`, and returns whether the two may differ. Results of different
   * versions of the state machine always do, because each version has its own Schema.
   */
  update(version: number, result: unknown): "Changed" | "Same" {
    if (this.hasGivenUp) return "Changed"
    this.count = 0
    this.bytes = 0
    this.hasChanged = false
    try {
      this.hasGivenUp = !(this.addEntry(version) && this.addValue(result))
    } catch {
      // A getter has thrown. If the Schema names that field, the encoder will report the same exception.
      this.hasGivenUp = true
    }
    if (!this.hasChanged && !this.hasGivenUp) return "Same"
    this.entries.length = this.hasGivenUp ? 0 : this.count
    return "Changed"
  }

  /** Returns `false` if the value can't be copied. */
  private addValue(value: unknown): boolean {
    if (typeof value === "function") return false
    if (typeof value !== "object" || value === null) return this.addEntry(value)
    const prototype: unknown = Object.getPrototypeOf(value)
    const isPlain = prototype === Object.prototype || prototype === Array.prototype || Option.isOption(value)
    if (!isPlain) return false
    // A Schema can also name a symbol, or a property that is not enumerable. These two calls are faster than
    // one of `Reflect.ownKeys`.
    if (Object.getOwnPropertySymbols(value).length > 0) return false
    const keys = Object.getOwnPropertyNames(value)
    // The prototype marks the start of an object, because no primitive value can equal it.
    if (!this.addEntry(prototype) || !this.addEntry(keys.length)) return false
    for (const key of keys) {
      const field = (value as Record<string, unknown>)[key]
      if (!this.addEntry(key) || !this.addValue(field)) return false
    }
    return true
  }

  /** Returns `false` if the copy has become too large. */
  private addEntry(entry: unknown): boolean {
    const { count, entries } = this
    this.hasChanged ||= count === entries.length || !Object.is(entries[count], entry)
    // Even an equal string is replaced, because the old one may be a slice that keeps a long text in memory.
    if (this.hasChanged || typeof entry === "string") entries[count] = entry
    this.count += 1
    this.bytes += entryBytes + (typeof entry === "string" ? entry.length : 0)
    return this.bytes <= maxCopyBytes
  }
}
