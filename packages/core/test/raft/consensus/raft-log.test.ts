/**
 * Tests `RaftLog`, the immutable log in memory. Most tests build logs with random operations from a fixed
 * seed, and compare them with a model: a plain array with the term of each entry. The entry with index 1 is
 * at the start of that array.
 *
 * A log keeps its entries in _blocks_, which are runs of consecutive encoded entries. Each operation returns
 * a new _version_ of the log, which may share arrays with the old one. The _base_ is the entry just before
 * the first one that a compacted log still has.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { describe, expect, it } from "vitest"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index, term } from "../../support/consensus/Harness.ts"
import { scaled } from "../../../../../tools/vitest/Scale.ts"

/** A log, and what it should hold: the term of each entry. */
interface ModeledLog {
  readonly log: RaftLog.RaftLog
  readonly terms: ReadonlyArray<number>
}

const logOf = (terms: ReadonlyArray<number>): ModeledLog => ({
  log: RaftLog.fromBlocks(Build.blocks(terms)),
  terms
})

/** The term of each entry, according to the real log. */
const termsOf = ({ log }: ModeledLog): Array<number> =>
  Array.from({ length: log.lastIndex }, (_, at) => Number(RaftLog.termAt(log, index(at + 1))))

/**
 * Appends one to five entries. Half of the time they get one block for each term. Otherwise they share one
 * block, as when a follower has read them from its disk.
 */
const appendRandomly = (rng: Rng, { log, terms }: ModeledLog): ModeledLog => {
  const lastTerm = terms[terms.length - 1] ?? 1
  const added = Array.from({ length: 1 + rng.below(5) }, () => lastTerm + rng.below(2)).sort((a, b) => a - b)
  const blocks = rng.happens(1 / 2)
    ? [mixedBlock(added, terms.length + 1)]
    : Build.blocks(added, terms.length + 1)
  return { log: blocks.reduce(RaftLog.append, log), terms: [...terms, ...added] }
}

/** A single block with entries of these terms, made by joining the bytes of one block for each term. */
const mixedBlock = (terms: ReadonlyArray<number>, firstIndex: number): LogEntry.EntryBlock => {
  const bytes = Build.blocks(terms, firstIndex).flatMap((block) => Array.from(block.bytes))
  const block = LogEntry.decodeBlock(Uint8Array.from(bytes), index(firstIndex))
  if (block instanceof LogEntry.MalformedBlock) throw block
  return block
}

/** Removes a random number of entries from the end, possibly none or all. */
const truncateRandomly = (rng: Rng, { log, terms }: ModeledLog): ModeledLog => {
  const from = 1 + rng.below(terms.length + 1)
  return { log: RaftLog.truncateFrom(log, index(from)), terms: terms.slice(0, from - 1) }
}

describe("versions of one log (section 5.3)", () => {
  it("an old version does not change when entries are appended to newer ones or removed from them", () => {
    const rng = makeRng(1)
    for (let round = 0; round < scaled(300); round++) {
      const versions: Array<ModeledLog> = [logOf([])]
      for (let step = 0; step < 30; step++) {
        // Mostly the newest version is changed, sometimes an old one.
        const from = rng.happens(1 / 4) ? rng.oneOf(versions) : versions[versions.length - 1]!
        versions.push(rng.happens(1 / 3) ? truncateRandomly(rng, from) : appendRandomly(rng, from))
      }
      for (const version of versions) {
        expect(termsOf(version)).toEqual(version.terms)
        expect(version.log.lastTerm).toBe(version.terms.at(-1) ?? 0)
      }
    }
  })

  it("appending a block throws if it would leave a gap, or overlap the log", () => {
    const { log } = logOf([1, 1])
    const appendAt = (firstIndex: number) => RaftLog.append(log, Build.blocks([1], firstIndex)[0]!)
    expect(() => appendAt(4)).toThrow("Cannot append a block")
    expect(() => appendAt(2)).toThrow("Cannot append a block")
  })

  it("index 0 has term 0, and an index past the end has no term", () => {
    const { log } = logOf([1, 2])
    expect(RaftLog.termAt(log, index(0))).toBe(0)
    expect(RaftLog.termAt(log, index(2))).toBe(2)
    expect(RaftLog.termAt(log, index(3))).toBe(undefined)
  })
})

/**
 * How many entries `blocksFrom` should return: as many as both limits allow, but at least one if there is
 * any.
 */
const howManyFit = (
  terms: ReadonlyArray<number>,
  options: { readonly from: number; readonly maxEntries: number; readonly maxBytes: number }
): number => {
  // `Build.blocks` gives each entry the payload "<index>@<term>".
  const sizes = terms.map((entryTerm, at) => LogEntry.encodedBytes(`${at + 1}@${entryTerm}`.length))
  const offered = sizes.slice(options.from - 1, options.from - 1 + options.maxEntries)
  let count = 0
  let bytes = 0
  for (const size of offered) {
    bytes += size
    if (count > 0 && bytes > options.maxBytes) break
    count += 1
  }
  return count
}

const encodedBytesOf = (entries: ReadonlyArray<LogEntry.LogEntry>): number =>
  entries.reduce((sum, entry) => sum + LogEntry.encodedBytes(entry.payload.byteLength), 0)

describe("the functions of a log agree with a plain array", () => {
  /**
   * Logs made by one to eight appends, half of which are then truncated. All come with the same generator,
   * from which the test draws its arguments.
   */
  const randomLogs = (count: number): ReadonlyArray<readonly [ModeledLog, Rng]> => {
    const rng = makeRng(2)
    return Array.from({ length: count }, () => {
      let modeled = logOf([])
      const appendCount = 1 + rng.below(8)
      for (let step = 0; step < appendCount; step++) modeled = appendRandomly(rng, modeled)
      if (rng.happens(1 / 2)) modeled = truncateRandomly(rng, modeled)
      return [modeled, rng] as const
    })
  }

  it("firstIndexOfTermAt finds the first entry with the same term as a given entry", () => {
    for (const [{ log, terms }] of randomLogs(500)) {
      terms.forEach((entryTerm, at) => {
        expect(RaftLog.firstIndexOfTermAt(log, index(at + 1))).toBe(terms.indexOf(entryTerm) + 1)
      })
    }
  })

  it("lastIndexUpToTerm searches backwards for an entry whose term is at most the given one", () => {
    for (const [{ log, terms }, rng] of randomLogs(500)) {
      // The search may begin at index 0, or past the end of the log.
      const from = rng.below(terms.length + 3)
      const maxTerm = rng.below(8)
      const expected = terms.slice(0, from).findLastIndex((entryTerm) => entryTerm <= maxTerm) + 1
      expect(RaftLog.lastIndexUpToTerm(log, index(from), term(maxTerm))).toBe(expected)
    }
  })

  it("blocksFrom returns as many entries as its limits allow, but at least one if there is any", () => {
    for (const [{ log, terms }, rng] of randomLogs(1000)) {
      const from = 1 + rng.below(terms.length + 2)
      const maxEntries = 1 + rng.below(6)
      // An entry has 27 to 29 bytes, so these limits fit no entry, one, two, three, and all that are offered.
      const maxBytes = rng.oneOf([1, 30, 60, 100, 1000])
      const blocks = RaftLog.blocksFrom(log, index(from), { maxBytes, maxEntries })
      const entries = blocks.flatMap(LogEntry.entries)
      expect(entries.map((entry) => entry.index)).toEqual(entries.map((_, at) => from + at))
      expect(entries.map((entry) => entry.term)).toEqual(terms.slice(from - 1, from - 1 + entries.length))
      expect(entries.length).toBe(howManyFit(terms, { from, maxEntries, maxBytes }))
    }
  })

  it("blocksBetween and bytesBetween give the entries of a range and their size", () => {
    for (const [{ log, terms }, rng] of randomLogs(500)) {
      const from = 1 + rng.below(terms.length + 1)
      // The range includes both ends. It is empty if `to` is `from - 1`.
      const to = from - 1 + rng.below(terms.length - from + 2)
      const entries = RaftLog.blocksBetween(log, index(from), index(to)).flatMap(LogEntry.entries)
      expect(entries).toHaveLength(to - from + 1)
      expect(RaftLog.bytesBetween(log, index(from), index(to))).toBe(encodedBytesOf(entries))
    }
  })

  it("a compaction keeps all later entries, also after an append and a second compaction, and leaves the old version intact", () => {
    for (const [original, rng] of randomLogs(500)) {
      // Compact, append, and compact again. The model keeps all entries, also the compacted ones.
      const firstBase = index(rng.below(original.terms.length + 1))
      const compacted = { log: RaftLog.compactTo(original.log, firstBase), terms: original.terms }
      const extended = appendRandomly(rng, compacted)
      const secondBase = index(firstBase + rng.below(extended.terms.length - firstBase + 1))
      const compactedAgain = { log: RaftLog.compactTo(extended.log, secondBase), terms: extended.terms }

      // Each of the four versions has exactly the entries after its own base.
      for (const { log, terms } of [original, compacted, extended, compactedAgain]) {
        const { base, lastIndex } = log
        const first = index(base.index + 1)
        const entries = RaftLog.blocksBetween(log, first, lastIndex).flatMap(LogEntry.entries)
        expect([lastIndex, base.term]).toEqual([terms.length, terms[base.index - 1] ?? 0])
        expect(entries.map((entry) => entry.index)).toEqual(entries.map((_, at) => first + at))
        expect(entries.map((entry) => entry.term)).toEqual(terms.slice(base.index))
        expect(RaftLog.bytesBetween(log, first, lastIndex)).toBe(encodedBytesOf(entries))
      }
      expect(original.log.base.index).toBe(0)
      expect(compacted.log.base.index).toBe(firstBase)
    }
  })
})
