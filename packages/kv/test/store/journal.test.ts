/** The journal of changes, compared with an array of all changes. */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import * as Key from "../../src/Key.ts"
import type { Entry } from "../../src/internal/store/Entry.ts"
import { Journal } from "../../src/internal/store/Journal.ts"
import { ByteRange } from "../../src/internal/store/JournalPage.ts"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import * as RecordFormat from "../../src/internal/store/RecordFormat.ts"
import { scaled } from "../../../../tools/vitest/Scale.ts"

const recordOf = (entry: Entry): Uint8Array => {
  const key = Key.toBytes(entry.key)
  const bytes = new Uint8Array(RecordFormat.headerBytes + key.byteLength + entry.value.byteLength)
  const header = { ...entry, keyLength: key.byteLength, valueLength: entry.value.byteLength }
  RecordFormat.writeHeader(new DataView(bytes.buffer), 0, header)
  bytes.set(key, RecordFormat.headerBytes)
  bytes.set(entry.value, RecordFormat.headerBytes + key.byteLength)
  return bytes
}

const entryOf = (bytes: Uint8Array): Entry => {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const key = RecordFormat.keyOf(bytes, view, 0)
  return RecordFormat.entryOf(view, 0, key, RecordFormat.valueOf(bytes, view, 0).slice())
}

interface Change {
  readonly revision: number
  readonly key: string
  /** `undefined` for a deletion. */
  readonly entry: Entry | undefined
  readonly previous: Entry | undefined
}

const keys = ["a", "a/1", "a/2", "b", "ключ", "\u{1F511}", "\udcff"]

/** A store that writes all changes to a journal and to an array. */
const storeWith = (maxBytes: number, rng: Rng) => {
  const journal = new Journal(maxBytes, 0)
  const entries = new Map<string, Entry>()
  const changes: Array<Change> = []
  let revision = 0

  const change = (key: string, value: Uint8Array | undefined) => {
    const previous = entries.get(key)
    const before = previous === undefined ? undefined : recordOf(previous)
    if (value === undefined) {
      if (before === undefined) return
      entries.delete(key)
      journal.add(revision, undefined, before)
      changes.push({ revision, key, entry: undefined, previous })
      return
    }
    const createRevision = previous?.createRevision ?? revision
    const entry = { key, value, revision, createRevision, version: (previous?.version ?? 0) + 1, lease: null }
    entries.set(key, entry)
    journal.add(revision, recordOf(entry), before)
    changes.push({ revision, key, entry, previous })
  }

  /** Changes one or several keys at one revision. */
  const write = (maxValueBytes: number) => {
    revision += 1 + rng.below(3)
    const first = rng.below(keys.length)
    const count = rng.below(4) === 0 ? 1 + rng.below(keys.length) : 1
    for (let at = first; at < first + count; at++) {
      const value =
        rng.below(4) === 0 ? undefined : new Uint8Array(rng.below(maxValueBytes)).fill(rng.below(256))
      change(keys[at % keys.length]!, value)
    }
  }
  return { changes, entries, journal, write }
}

const changesIn = (journal: Journal, from: number, range = new ByteRange(KeyRange.from({}))) => {
  const found: Array<Change> = []
  for (let at = journal.find(range, from, journal.end); at < journal.end;) {
    const { previous, record } = journal.changeAt(at)
    const entry = entryOf(record)
    found.push({
      revision: journal.revisionAt(at),
      key: entry.key,
      entry: entry.version === 0 ? undefined : entry,
      previous: previous === undefined ? undefined : entryOf(previous)
    })
    at = journal.find(range, at + 1, journal.end)
  }
  return found
}

describe("the journal", () => {
  it.each([
    { maxBytes: 0, maxValueBytes: 10 },
    { maxBytes: 500, maxValueBytes: 300 },
    { maxBytes: 4000, maxValueBytes: 40 },
    { maxBytes: 20_000, maxValueBytes: 4000 },
    { maxBytes: 90_000, maxValueBytes: 16_000 },
    { maxBytes: 1_000_000, maxValueBytes: 100 }
  ])("of $maxBytes bytes has all changes after its oldest revision", ({ maxBytes, maxValueBytes }) => {
    const rng = makeRng(maxBytes + 1)
    const { changes, journal, write } = storeWith(maxBytes, rng)
    for (let round = 0; round < scaled(1000, 300); round++) {
      write(maxValueBytes)
      if (rng.below(10) > 0) continue
      const last = changes.at(-1)?.revision ?? 0
      const after = journal.oldest + rng.below(last - journal.oldest + 2)
      const range = KeyRange.from([{}, { prefix: "a" }, { prefix: "a/" }, "a", { from: "b" }][rng.below(5)]!)
      const expected = changes.filter(
        (change) => change.revision > after && KeyRange.contains(range, change.key)
      )
      const isComplete = (change: Change) => change.revision > journal.oldestState
      const found = changesIn(journal, journal.after(after), new ByteRange(range))
      assert.deepStrictEqual(found.filter(isComplete), expected.filter(isComplete))
      assert.deepStrictEqual(
        found.map(({ entry, key, revision }) => ({ entry, key, revision })),
        expected.map(({ entry, key, revision }) => ({ entry, key, revision }))
      )
    }
    const isSmall = maxBytes < 100_000
    assert.strictEqual(journal.oldest > 0, isSmall, "it drops changes only at its limit")
  })

  it("keeps most of the changes that fit into its limit", () => {
    const rng = makeRng(5)
    const { changes, journal, write } = storeWith(100_000, rng)
    for (let round = 0; round < 5000; round++) write(100)
    const kept = changes.filter(({ revision }) => revision > journal.oldest)
    const bytes = kept.reduce(
      (total, { entry, previous }) =>
        total +
        (entry === undefined ? 0 : recordOf(entry).byteLength) +
        (previous === undefined ? 0 : recordOf(previous).byteLength),
      0
    )
    assert.isBelow(bytes, 100_000)
    assert.isAbove(bytes, 50_000)
  })

  it("leaves out the replaced records of a revision if they are large, and keeps the changes", () => {
    const journal = new Journal(100_000, 0)
    const put = (key: string, revision: number, previous: Entry | undefined): Entry => {
      const version = previous === undefined ? 1 : previous.version + 1
      const createRevision = previous?.createRevision ?? revision
      const entry = { key, value: new Uint8Array(20_000), revision, createRevision, version, lease: null }
      journal.add(revision, recordOf(entry), previous && recordOf(previous))
      return entry
    }
    const written = ["a", "b", "c"].map((key, at) => put(key, at + 1, undefined))
    for (const entry of written) journal.add(4, undefined, recordOf(entry))
    assert.deepStrictEqual([journal.oldest < 4, journal.oldestState], [true, 4])
    const deleted = changesIn(journal, journal.after(3))
    assert.deepStrictEqual(
      deleted.map(({ entry, previous, key }) => [key, entry, previous?.key]),
      [
        ["a", undefined, "a"],
        ["b", undefined, "b"],
        ["c", undefined, undefined]
      ]
    )
    put("a", 5, undefined)
    assert.deepStrictEqual(journal.oldestState, 4)
  })
})
