/**
 * A summary of all deletions so far, of bounded size and part of the replicated state.
 *
 * A record has the revision of its last write, but a deleted key leaves nothing behind. With this summary the
 * state alone can prove that a range has not changed since a revision, so a quiet watch can resume long after
 * the history has passed it, also at a node that has restarted.
 *
 * The summary is conservative. It keeps the last deletion for each of some prefixes, and when there are too
 * many, neighbours are replaced by their common prefix. The most similar ones go first, so a busy directory
 * does not cover a quiet one beside it.
 */
import { reject } from "./Invalid.ts"
import type { Bounds } from "./KeyRange.ts"
import * as KeyText from "./KeyText.ts"

const maxPrefixes = 512
const maxPrefixBytes = 96

/** An entry in a snapshot: the revision (float64) and the length of the prefix (one byte), which follows. */
const entryBytes = 9

export class Deletions {
  /** The revision of the last deletion, by a prefix of the key as `KeyText.toLatin1` returns it. */
  private revisions = new Map<string, number>()

  add(key: string, revision: number): void {
    // A character has at least one byte. One more, so that a surrogate pair that is cut in half is beyond the
    // prefix.
    const prefix = KeyText.toLatin1(key.slice(0, maxPrefixBytes + 1)).slice(0, maxPrefixBytes)
    this.revisions.set(prefix, revision)
    if (this.revisions.size > maxPrefixes) this.mergeNeighbours()
  }

  /** Any key may have been deleted up to this revision, which is after all that were added. */
  forgetUpTo(revision: number): void {
    this.revisions = new Map([["", revision]])
  }

  /** Whether a key of the range may have been deleted after `revision`. */
  mayHaveAfter(range: Bounds, revision: number): boolean {
    const from = KeyText.toLatin1(range.from)
    const to = range.to === null ? null : KeyText.toLatin1(range.to)
    for (const [prefix, deleted] of this.revisions) {
      const overlaps = from.startsWith(prefix) || (prefix >= from && (to === null || prefix < to))
      if (deleted > revision && overlaps) return true
    }
    return false
  }

  encode(): Uint8Array {
    let length = 0
    for (const prefix of this.revisions.keys()) length += entryBytes + prefix.length
    const bytes = new Uint8Array(length)
    const view = new DataView(bytes.buffer)
    let at = 0
    for (const [prefix, revision] of this.revisions) {
      view.setFloat64(at, revision, true)
      bytes[at + 8] = prefix.length
      at += entryBytes
      for (let i = 0; i < prefix.length; i++) bytes[at++] = prefix.charCodeAt(i)
    }
    return bytes
  }

  /** Adds the entries of a snapshot. Throws a `SchemaError` if they are cut off. */
  restore(bytes: Uint8Array): void {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    for (let at = 0; at < bytes.byteLength;) {
      const end = at + entryBytes + (bytes[at + 8] ?? 0)
      if (end > bytes.byteLength) reject("a deletion in the snapshot is truncated")
      this.revisions.set(
        String.fromCharCode(...bytes.subarray(at + entryBytes, end)),
        view.getFloat64(at, true)
      )
      at = end
    }
  }

  /** Halves the number of prefixes. */
  private mergeNeighbours(): void {
    const prefixes = Array.from(this.revisions.keys()).toSorted()
    const common = prefixes.map((prefix, at) => (at === 0 ? -1 : commonLength(prefixes[at - 1]!, prefix)))
    const longestFirst = Array.from(common.keys()).toSorted((one, other) => common[other]! - common[one]!)
    const joinsPrevious = new Set(longestFirst.slice(0, maxPrefixes / 2))
    const merged = new Map<string, number>()
    let [shared, revision] = ["", 0]
    for (const [at, prefix] of prefixes.entries()) {
      const joins = joinsPrevious.has(at)
      shared = joins ? shared.slice(0, common[at]) : prefix
      revision = Math.max(joins ? revision : 0, this.revisions.get(prefix)!)
      // Two runs of neighbours can have the same common prefix.
      if (!joinsPrevious.has(at + 1)) merged.set(shared, Math.max(revision, merged.get(shared) ?? 0))
    }
    this.revisions = merged
  }
}

const commonLength = (one: string, other: string): number => {
  let length = 0
  while (length < one.length && one.charCodeAt(length) === other.charCodeAt(length)) length += 1
  return length
}
