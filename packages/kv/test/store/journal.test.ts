/**
 * Tests `Journal`, the change history that a node keeps in memory, up to a limit in bytes. A fake store
 * writes each change both to a journal and to a plain array, and the tests compare the two.
 *
 * A _change_ is the put or the deletion of one key, and one revision can have several. It holds the key's new
 * _record_ (an entry in the form of bytes) and its previous one. The journal promises all changes after the
 * revision `oldest`, but their previous records only after the revision `oldestState`.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { assert, describe, it, vi } from "@effect/vitest"
import * as Key from "../../src/Key.ts"
import type { Entry } from "../../src/internal/store/Entry.ts"
import { Journal } from "../../src/internal/store/Journal.ts"
import { ByteRange, JournalPage } from "../../src/internal/store/JournalPage.ts"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import * as RecordFormat from "../../src/internal/store/RecordFormat.ts"
import { scaled } from "../../../../tools/vitest/Scale.ts"

/** Encodes an entry as the real store would. */
const recordOf = (entry: Entry): Uint8Array => {
  const key = Key.toBytes(entry.key)
  const bytes = new Uint8Array(RecordFormat.headerBytes + key.byteLength + entry.value.byteLength)
  const header = { ...entry, keyLength: key.byteLength, valueLength: entry.value.byteLength }
  RecordFormat.writeHeader(new DataView(bytes.buffer), 0, header)
  bytes.set(key, RecordFormat.headerBytes)
  bytes.set(entry.value, RecordFormat.headerBytes + key.byteLength)
  return bytes
}

/** Decodes a record. The value is copied, because the journal reuses its memory. */
const entryOf = (bytes: Uint8Array): Entry => {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const key = RecordFormat.keyOf(bytes, view, 0)
  return RecordFormat.entryOf(view, 0, key, RecordFormat.valueOf(bytes, view, 0).slice())
}

/** A change with its records decoded. */
interface Change {
  readonly revision: number
  readonly key: string
  /** `undefined` for a deletion. */
  readonly entry: Entry | undefined
  /** `undefined` for a new key, or if the journal has left the record out. */
  readonly previous: Entry | undefined
}

/** Some keys share a prefix, and some are not ASCII. The last is the byte 0xff, which is not even UTF-8. */
const keys = ["a", "a/1", "a/2", "b", "ключ", "\u{1F511}", "\udcff"]

/** The ranges in which the tests search for changes. The first has all keys. */
const ranges: ReadonlyArray<KeyRange.KeyRange> = [{}, { prefix: "a" }, { prefix: "a/" }, "a", { from: "b" }]

/** A fake store that writes each change to `journal`, which has this limit, and to the array `changes`. */
const makeStore = (maxBytes: number, rng: Rng) => {
  const journal = new Journal(maxBytes, 0)
  const entries = new Map<string, Entry>()
  const changes: Array<Change> = []
  let revision = 0

  const put = (key: string, value: Uint8Array) => {
    const previous = entries.get(key)
    const createRevision = previous?.createRevision ?? revision
    const entry = { key, value, revision, createRevision, version: (previous?.version ?? 0) + 1, lease: null }
    entries.set(key, entry)
    journal.add(revision, recordOf(entry), previous && recordOf(previous))
    changes.push({ revision, key, entry, previous })
  }

  const remove = (key: string) => {
    const previous = entries.get(key)
    if (previous === undefined) return
    entries.delete(key)
    journal.add(revision, undefined, recordOf(previous))
    changes.push({ revision, key, entry: undefined, previous })
  }

  /** Puts or deletes one key, or sometimes several, at a new revision. */
  const writeAtRandom = (maxValueBytes: number) => {
    // Revisions are log indexes, so they have gaps.
    revision += 1 + rng.below(3)
    const first = rng.below(keys.length)
    const count = rng.below(4) === 0 ? 1 + rng.below(keys.length) : 1
    for (let at = first; at < first + count; at++) {
      const key = keys[at % keys.length]!
      if (rng.below(4) === 0) remove(key)
      else put(key, new Uint8Array(rng.below(maxValueBytes)).fill(rng.below(256)))
    }
  }
  return { changes, journal, writeAtRandom }
}

/** Reads the changes after a revision whose keys are in `range`. The journal gives each change a number. */
const changesAfter = (journal: Journal, revision: number, range = KeyRange.from({})) => {
  const byteRange = new ByteRange(range)
  const found: Array<Change> = []
  let number = journal.find(byteRange, journal.after(revision), journal.end)
  while (number < journal.end) {
    const { previous, record } = journal.changeAt(number)
    const entry = entryOf(record)
    const isDeletion = entry.version === 0
    found.push({
      revision: journal.revisionAt(number),
      key: entry.key,
      entry: isDeletion ? undefined : entry,
      previous: previous && entryOf(previous)
    })
    number = journal.find(byteRange, number + 1, journal.end)
  }
  return found
}

const withoutPrevious = ({ entry, key, revision }: Change) => ({ entry, key, revision })

const recordBytesOf = (entry: Entry | undefined) => (entry === undefined ? 0 : recordOf(entry).byteLength)

describe("the journal", () => {
  // The smallest limits cannot hold even one revision, and the largest holds all changes of the test.
  it.each([
    { maxBytes: 0, maxValueBytes: 10, dropsChanges: true },
    { maxBytes: 500, maxValueBytes: 300, dropsChanges: true },
    { maxBytes: 4000, maxValueBytes: 40, dropsChanges: true },
    { maxBytes: 20_000, maxValueBytes: 4000, dropsChanges: true },
    { maxBytes: 90_000, maxValueBytes: 16_000, dropsChanges: true },
    { maxBytes: 1_000_000, maxValueBytes: 100, dropsChanges: false }
  ])(
    "with a limit of $maxBytes bytes finds all changes of a range after its oldest revision",
    ({ dropsChanges, maxBytes, maxValueBytes }) => {
      const rng = makeRng(maxBytes + 1)
      const { changes, journal, writeAtRandom } = makeStore(maxBytes, rng)
      const mustHavePrevious = (change: Change) => change.revision > journal.oldestState

      for (let round = 0; round < scaled(1000, 300); round++) {
        writeAtRandom(maxValueBytes)
        if (rng.below(10) > 0) continue

        // In one round of ten, search after a revision between the oldest one and one past the last.
        const lastRevision = changes.at(-1)?.revision ?? 0
        const after = journal.oldest + rng.below(lastRevision - journal.oldest + 2)
        const range = KeyRange.from(rng.oneOf(ranges))
        const expected = changes.filter(
          (change) => change.revision > after && KeyRange.contains(range, change.key)
        )
        const found = changesAfter(journal, after, range)
        assert.deepStrictEqual(found.filter(mustHavePrevious), expected.filter(mustHavePrevious))
        assert.deepStrictEqual(found.map(withoutPrevious), expected.map(withoutPrevious))
      }
      assert.strictEqual(journal.oldest > 0, dropsChanges, "it drops changes only at its limit")
    }
  )

  it("serves many searches of its last page without checking each change each time, while the page grows", () => {
    // Pages have 64 KiB here, so all 1000 changes fit into one.
    const journal = new Journal(16 * 1024 * 1024, 0)
    // Multiplying by a prime scrambles the order of the keys.
    const scrambled = Array.from(
      { length: 1000 },
      (_, at) => `${keys[at % keys.length]}${(at * 7919) % 1000}`
    )
    using checks = vi.spyOn(JournalPage.prototype, "isWithin")
    for (const [number, key] of scrambled.entries()) {
      const revision = number + 1
      const entry = {
        key,
        value: new Uint8Array(0),
        revision,
        createRevision: revision,
        version: 1,
        lease: null
      }
      journal.add(revision, recordOf(entry), undefined)
      if (revision !== 990 && revision !== 1000) continue
      // The second round must also find the ten keys that were added after the first.
      for (const [expected, sought] of scrambled.slice(0, revision).entries())
        assert.strictEqual(journal.find(new ByteRange(KeyRange.from(sought)), 0, journal.end), expected)
    }
    // Linear searches would make about a million checks.
    assert.isBelow(checks.mock.calls.length, 20_000)
  })

  it("holds records of more than half its limit once it is full, but stays below the limit", () => {
    const maxBytes = 100_000
    const maxValueBytes = 100
    const { changes, journal, writeAtRandom } = makeStore(maxBytes, makeRng(5))
    for (let round = 0; round < 5000; round++) writeAtRandom(maxValueBytes)

    let keptBytes = 0
    for (const { entry, previous, revision } of changes)
      if (revision > journal.oldest) keptBytes += recordBytesOf(entry) + recordBytesOf(previous)
    assert.isBelow(keptBytes, maxBytes)
    assert.isAbove(keptBytes, maxBytes / 2)
  })

  it("keeps all changes of a revision, but its previous records only up to half of the limit", () => {
    // Half of the limit has space for two of these records, but not for three.
    const journal = new Journal(100_000, 0)
    const create = (key: string, revision: number): Entry => {
      const value = new Uint8Array(20_000)
      const entry = { key, value, revision, createRevision: revision, version: 1, lease: null }
      journal.add(revision, recordOf(entry), undefined)
      return entry
    }
    const entries = [create("a", 1), create("b", 2), create("c", 3)]

    // One revision deletes all three keys. Its changes are kept, but the state before it cannot be rebuilt.
    const deletionRevision = 4
    for (const entry of entries) journal.add(deletionRevision, undefined, recordOf(entry))
    assert.isBelow(journal.oldest, deletionRevision)
    assert.strictEqual(journal.oldestState, deletionRevision)
    const deletions = changesAfter(journal, deletionRevision - 1)
    assert.deepStrictEqual(
      deletions.map(({ entry, key, previous }) => ({ key, entry, previousKey: previous?.key })),
      [
        { key: "a", entry: undefined, previousKey: "a" },
        { key: "b", entry: undefined, previousKey: "b" },
        { key: "c", entry: undefined, previousKey: undefined }
      ]
    )

    // The next revision has its own allowance, so it does not count as incomplete.
    create("a", deletionRevision + 1)
    assert.strictEqual(journal.oldestState, deletionRevision)
  })
})
