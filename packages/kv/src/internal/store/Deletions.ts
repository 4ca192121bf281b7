/**
 * A summary of all deletions so far. It has a bounded size, and is part of the replicated state.
 *
 * A watch that resumes from a revision needs to know what has changed in its range since then. The node's
 * change history (`Journal`) may no longer reach back that far, or may have been lost in a restart. The
 * stored keys show whether any of them was written since, because each has the revision of its last write.
 * But a deleted key leaves nothing behind. With this summary, the state alone can prove that a range is
 * unchanged (`Watches.unchangedUpTo`), so the watch of a quiet range can still resume.
 *
 * The summary is conservative: it may report a deletion that did not happen, but never misses one. It maps
 * key prefixes to the revision of the last deletion under each. When there are too many prefixes, neighbours
 * in sorted order are replaced by their common prefix. The most similar ones are merged first, so that the
 * many deletions under `/busy/` collapse into that prefix, and not into `/`, which would cover `/quiet/`
 * too.
 *
 * We could instead keep a client's revision fresh with progress notifications, which say that nothing has
 * changed. But some of etcd's clients crash on one that they haven't asked for.
 */
import { reject } from "./Invalid.ts"
import type { Bounds } from "./KeyRange.ts"
import * as KeyText from "./KeyText.ts"

// These limits shape the replicated state, so they must be the same on all nodes.
// `tests/release/formats/ReplicatedRules.ts` pins them.
const maxPrefixes = 512
const maxPrefixBytes = 96

// In a snapshot, each prefix follows a header: the revision (float64), and the prefix's length (one byte).
const lengthOffset = 8
const headerBytes = 9

export class Deletions {
  /**
   * For each prefix, a revision up to which keys with that prefix may have been deleted. A prefix has one
   * character for each byte (`KeyText.toLatin1`), so that string operations compare bytes.
   */
  private revisions = new Map<string, number>()

  /** Records the deletion of a key. `revision` must not be lower than that of an earlier call. */
  add(key: string, revision: number): void {
    // Only the start of the key needs converting, because each character gives at least one byte. The cut may
    // split a surrogate pair, which garbles its bytes. Taking one character more keeps those bytes out of the
    // prefix.
    const keyStart = key.slice(0, maxPrefixBytes + 1)
    const prefix = KeyText.toLatin1(keyStart).slice(0, maxPrefixBytes)
    this.revisions.set(prefix, revision)
    if (this.revisions.size > maxPrefixes) this.mergeNeighbours()
  }

  /**
   * Replaces the summary by "any key may have been deleted up to `revision`", which must not be lower than
   * any revision that was added. `KvStore` calls this when the revisions jump after a restore or a recovery,
   * because clients may have seen writes of the lost cluster, of which this state shows nothing.
   */
  forgetUpTo(revision: number): void {
    this.revisions = new Map([["", revision]])
  }

  /** Whether a key of the range may have been deleted after `revision`. */
  mayHaveAfter(range: Bounds, revision: number): boolean {
    const from = KeyText.toLatin1(range.from)
    const to = range.to === null ? null : KeyText.toLatin1(range.to)
    for (const [prefix, deletedRevision] of this.revisions) {
      // The keys with a prefix form a range that starts at the prefix. Two ranges overlap if either one
      // starts inside the other.
      const overlaps = from.startsWith(prefix) || (prefix >= from && (to === null || prefix < to))
      if (deletedRevision > revision && overlaps) return true
    }
    return false
  }

  /** Encodes the summary for a snapshot. */
  encode(): Uint8Array {
    let length = 0
    for (const prefix of this.revisions.keys()) length += headerBytes + prefix.length
    const bytes = new Uint8Array(length)
    const view = new DataView(bytes.buffer)
    let at = 0
    for (const [prefix, revision] of this.revisions) {
      view.setFloat64(at, revision, true)
      bytes[at + lengthOffset] = prefix.length
      at += headerBytes
      for (let i = 0; i < prefix.length; i++) bytes[at + i] = prefix.charCodeAt(i)
      at += prefix.length
    }
    return bytes
  }

  /** Adds the prefixes that `encode` wrote. Throws a `SchemaError` if the bytes are truncated. */
  restore(bytes: Uint8Array): void {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    for (let at = 0; at < bytes.byteLength;) {
      // If the header itself is truncated, `end` is beyond the bytes whatever the length.
      const prefixLength = bytes[at + lengthOffset] ?? 0
      const end = at + headerBytes + prefixLength
      if (end > bytes.byteLength) reject("a deletion in the snapshot is truncated")
      const prefix = String.fromCharCode(...bytes.subarray(at + headerBytes, end))
      this.revisions.set(prefix, view.getFloat64(at, true))
      at = end
    }
  }

  /**
   * Roughly halves the number of prefixes. In sorted order, the half that has most in common with its
   * predecessors is joined to them. Each _group_ of joined prefixes is replaced by their common prefix, with
   * the latest of their revisions. For example, if `/busy/b` at revision 7 is joined to `/busy/a` at revision
   * 9, they become `/busy/` at revision 9.
   */
  private mergeNeighbours(): void {
    const prefixes = Array.from(this.revisions.keys()).toSorted()
    // The first prefix has no predecessor to join, so -1 ranks it last.
    const commonWithPrevious = prefixes.map((prefix, index) =>
      index === 0 ? -1 : KeyText.commonLength(prefixes[index - 1]!, prefix)
    )
    const mostSimilarFirst = Array.from(prefixes.keys()).toSorted(
      (one, other) => commonWithPrevious[other]! - commonWithPrevious[one]!
    )
    const joiningIndexes = new Set(mostSimilarFirst.slice(0, maxPrefixes / 2))

    const merged = new Map<string, number>()
    let groupPrefix = ""
    let groupRevision = 0
    for (const [index, prefix] of prefixes.entries()) {
      const revision = this.revisions.get(prefix)!
      if (joiningIndexes.has(index)) {
        groupPrefix = groupPrefix.slice(0, commonWithPrevious[index])
        groupRevision = Math.max(groupRevision, revision)
      } else {
        groupPrefix = prefix
        groupRevision = revision
      }
      const isLastOfGroup = !joiningIndexes.has(index + 1)
      // If an earlier group has the same common prefix, the later revision must win.
      if (isLastOfGroup) merged.set(groupPrefix, Math.max(groupRevision, merged.get(groupPrefix) ?? 0))
    }
    this.revisions = merged
  }
}
