/**
 * What watches and reads of older revisions get from a node's _change history_ (`watches.journal`): the
 * recent changes that it keeps in a limited amount of memory. The history drops its oldest changes when it is
 * full, and is empty after a restore from a snapshot.
 *
 * The tests write directly to a real `KvState`, without a node, and watch it through `LocalWatch`. The
 * argument of `new KvState` is the size of the history in bytes. Besides changes, a watch can deliver:
 *
 * - a _progress notice_: an event without changes, which says that the range is unchanged up to its revision;
 * - `Compacted`, which ends the watch because the node no longer has the changes that it needs.
 */
import { assert, describe, it } from "@effect/vitest"
import type { KeyRange } from "../../src/Kv.ts"
import * as LocalWatch from "../../src/internal/watch/LocalWatch.ts"
import { KvState, structure } from "../../src/internal/machine/KvState.ts"
import { Deletions } from "../../src/internal/store/Deletions.ts"
import * as WatchCodec from "../../src/internal/watch/WatchCodec.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const mebibyte = 1024 * 1024
const value = new Uint8Array(100)

/** Writes `count` times, each time in a new revision. The default key is "other". */
const write = (state: KvState, count: number, keyOf: (at: number) => string = () => "other"): void => {
  for (let at = 0; at < count; at++) state.store.put(keyOf(at), value, state.revision + 1)
}

/**
 * Opens a watch of the changes after a revision. Returns a function that reads the events since its last
 * call. Like a real client, it reads only if the watch has woken it, so a missing wake-up fails the test.
 */
const open = (state: KvState, range: KeyRange, after: number) => {
  let isReady = true
  const cursor = LocalWatch.open(state, { range, after, previous: true }, () => {
    isReady = true
  })
  return (): ReadonlyArray<LocalWatch.Event> => {
    const events: Array<LocalWatch.Event> = []
    while (isReady) {
      isReady = false
      for (let event = cursor.next(); event !== undefined; event = cursor.next()) events.push(event)
    }
    return events
  }
}

/** A progress notice. */
const progress = (revision: number): LocalWatch.Event => ({ _tag: "Changes", revision, changes: [] })

/**
 * Takes a snapshot of `state`, and restores it. By default it is restored into a new state, as after a
 * restart. If `into` has open watches, they stay open, as when a running node installs its leader's
 * snapshot.
 */
const restored = (state: KvState, into = new KvState(mebibyte)): KvState => {
  const restore = structure.restore({ index: state.revision } as Parameters<typeof structure.restore>[0])
  for (const chunk of structure.snapshot(state)) restore.add(chunk)
  return restore.finish(into)
}

/** Describes each event by its changed keys, such as "a,b", or as "Compacted". Omits progress notices. */
const summarize = (events: ReadonlyArray<LocalWatch.Event>): ReadonlyArray<string> =>
  events
    .map((event) =>
      event._tag === "Changes"
        ? event.changes.map((change) => (change._tag === "Put" ? change.entry : change).key).join()
        : event._tag
    )
    .filter((keys) => keys !== "")

/**
 * Writes the 300 keys from "100" to "399" in one revision. A node looks up the matching watches only for the
 * first 128 changes of a revision (`maxLookups` in `Watches.ts`). The watches must search for the others.
 */
const writeManyKeysAtOnce = (state: KvState): void => {
  const revision = state.revision + 1
  for (let key = 100; key < 400; key++) state.store.put(`${key}`, value, revision)
}

describe("a watch of a range in which nothing changes", () => {
  if (includesSlow)
    it("resumes after 200,000 changes of other keys in a history of 64 MiB", () => {
      const state = new KvState(64 * mebibyte)
      write(state, 200_000)
      assert.deepStrictEqual(open(state, { prefix: "quiet/" }, 0)(), [progress(200_000)])
    })

  it("gets a few progress notices, which always keep its last revision within the history", () => {
    const state = new KvState(mebibyte)
    const read = open(state, { prefix: "quiet/" }, 0)
    const knownRevisions = [0]
    for (let round = 0; round < 20_000; round++) {
      write(state, 1)
      for (const event of read()) knownRevisions.push(event._tag === "Changes" ? event.revision : -1)
      if (knownRevisions.at(-1)! < state.watches.journal.oldest)
        assert.fail(`the watch could not have resumed in round ${round}`)
    }
    // The history has dropped most of the writes, and fewer than one in a thousand has caused a notice.
    assert.isAbove(state.watches.journal.oldest, 15_000)
    assert.isBelow(knownRevisions.length, 20)
  })

  it("is told the revision of a snapshot, from which it can resume after the node has restarted", () => {
    const state = new KvState(mebibyte)
    const read = open(state, { prefix: "quiet/" }, 0)
    read()
    write(state, 3)
    const restarted = restored(state)
    assert.deepStrictEqual(read(), [progress(3)])
    write(restarted, 1)
    assert.deepStrictEqual(open(restarted, { prefix: "quiet/" }, 3)(), [progress(4)])
  })
})

// After a restart, the history does not reach back to the watch's revision. The watch can still resume if the
// state proves that its range is unchanged: each entry has the revision of its last write, and a summary of
// bounded size (`Deletions`) says under which prefixes keys may have been deleted.
describe("a watch of a prefix that resumes from before the start of the history", () => {
  const quiet = { prefix: "registry/config/" }
  /** The last revision that the watch has seen. */
  const after = 2

  /**
   * Writes two keys of the prefix, at revisions 1 and 2, and calls `meanwhile`. Then it creates and deletes
   * 3,000 keys under two neighbouring prefixes, and returns the state after a restart.
   */
  const afterRestart = (meanwhile: (state: KvState) => void = () => {}) => {
    const state = new KvState(mebibyte)
    write(state, 2, (at) => `registry/config/${at}`)
    meanwhile(state)
    for (let at = 0; at < 3000; at++) {
      // Multiplying by a prime scrambles the order of the keys.
      const key = `registry/${at % 2 === 0 ? "bindings" : "events"}/${(at * 7919) % 3000}`
      write(state, 1, () => key)
      state.store.delete(key, state.revision + 1)
    }
    return restored(state)
  }
  const tagsOf = (events: ReadonlyArray<LocalWatch.Event>) => events.map(({ _tag }) => _tag)

  it("continues if keys were deleted only under other prefixes, although the summary of deletions stays small", () => {
    const state = afterRestart()
    assert.deepStrictEqual(open(state, quiet, after)(), [progress(state.revision)])
    // A full list of the deleted keys would take about 90,000 bytes.
    assert.isBelow(state.store.deletions.encode().byteLength, 20_000)
    // In contrast, a watch of a prefix that has had deletions cannot resume.
    assert.deepStrictEqual(tagsOf(open(state, { prefix: "registry/events/" }, after)()), ["Compacted"])
  })

  it("gets the changes to the prefix if they all came after the restart", () => {
    const state = afterRestart()
    write(state, 2, (at) => `registry/config/${at + 1}`)
    const revisions = open(state, quiet, after)().map((event) => event._tag === "Changes" && event.revision)
    assert.deepStrictEqual(revisions, [state.revision - 1, state.revision])
  })

  it.each<[string, (state: KvState) => void]>([
    ["written", (state) => write(state, 1, () => "registry/config/0")],
    ["deleted", (state) => state.store.delete("registry/config/0", 3)],
    [
      "created and deleted",
      (state) => {
        write(state, 1, () => "registry/config/x")
        state.store.delete("registry/config/x", 4)
      }
    ]
  ])(
    "ends with Compacted if one of its keys was %s before the restart, even if a later write is in the history",
    (_, meanwhile) => {
      const state = afterRestart(meanwhile)
      assert.deepStrictEqual(tagsOf(open(state, quiet, after)()), ["Compacted"])
      write(state, 1, () => "registry/config/0")
      assert.deepStrictEqual(tagsOf(open(state, quiet, after)()), ["Compacted"])
    }
  )
})

it("the summary of deletions misses no deletion, even after it has merged prefixes many times", () => {
  const deletions = new Deletions()
  // These are far more than the 512 prefixes that the summary keeps. They come in a scrambled order, base 5
  // gives them many common prefixes, and some are longer than the 96 bytes that it keeps of a key.
  const keys = Array.from({ length: 3000 }, (_, at) => ((at * 7919) % 2003).toString(5) + "é".repeat(at % 70))
  for (const [at, key] of keys.entries()) deletions.add(key, at + 1)
  // Each key was deleted at revision `at + 1`, so the summary must report it after revision `at`.
  for (const [at, key] of keys.entries())
    assert.isTrue(deletions.mayHaveAfter({ from: key, to: `${key}\0` }, at), key)
  assert.isFalse(deletions.mayHaveAfter({ from: "", to: null }, keys.length))
})

it("a watch after revision 0 is served after a compaction at 2, because no write can have revision 1", () => {
  const state = new KvState(mebibyte)
  // In a real log, index 1 is the entry of the first leader.
  state.store.put("k", value, 2)
  state.store.compactedRevision = 2
  assert.deepNestedInclude(open(state, "k", 0)()[0], { _tag: "Changes", revision: 2 })
})

describe("a watch of one key that resumes from before the start of the history", () => {
  /**
   * A state that was restored at revision 5. The watches resume after revision 3, when all three keys exist.
   * Revision 4 writes "changed" again, and revision 5 deletes "deleted".
   */
  const afterRestore = () => {
    const state = new KvState(mebibyte)
    write(state, 4, (at) => ["same", "deleted", "changed", "changed"][at]!)
    state.store.delete("deleted", 5)
    return restored(state)
  }

  it("continues if the key is unchanged, and gets its later changes", () => {
    const state = afterRestore()
    const read = open(state, "same", 3)
    assert.deepStrictEqual(read(), [progress(5)])
    state.store.delete("same", 6)
    assert.deepNestedInclude(read()[0], { revision: 6, "changes[0]._tag": "Delete" })
  })

  it.each(["changed", "deleted"])("ends with Compacted if the key was %s", (key) => {
    assert.deepStrictEqual(open(afterRestore(), key, 3)(), [{ _tag: "Compacted", oldest: 5 }])
  })

  it("ends with Compacted if the store was compacted past its revision, although the key is unchanged", () => {
    const state = afterRestore()
    state.store.compactedRevision = 5
    assert.propertyVal(open(state, "same", 3)()[0], "_tag", "Compacted")
  })

  it("ends with Compacted if its revision may come from a cluster that was replaced by a backup", () => {
    const state = afterRestore()
    // A cluster that is restored from a backup continues at a far higher log index. A revision in the gap can
    // only come from the lost cluster, which may have changed the key after the backup.
    const firstRevisionAfterBackup = 1.7e15
    const lostRevision = 9
    state.store.put("other", value, firstRevisionAfterBackup)
    assert.propertyVal(open(restored(state), "same", lostRevision)()[0], "_tag", "Compacted")
  })
})

it("a read at an older revision undoes up to 16,384 changes of its range, and any number of others", () => {
  const state = new KvState(64 * mebibyte)
  write(state, 1, () => "quiet")
  write(state, 16_390, () => "busy")
  const lastRevision = 16_391

  // This range has only "quiet", so none of the changes must be undone.
  assert.deepInclude(state.range({ range: { from: "q", to: null }, revision: 1 }), { count: 1 })

  // The range of all keys can be read only as far back as the limit (`maxUndoneChanges` in `PastRecords.ts`).
  const range = { from: "", to: null }
  const oldest = lastRevision - 16_384
  assert.deepStrictEqual(state.range({ range, revision: oldest - 1 }), {
    _tag: "NoHistory",
    oldest,
    revision: lastRevision
  })
  assert.deepInclude(state.range({ range, revision: oldest }), { count: 2 })
})

if (includesSlow)
  it("a watch gets the previous entries of 20,000 keys that one revision deletes", () => {
    const state = new KvState(64 * mebibyte)
    const keys = Array.from({ length: 20_000 }, (_, at) => `k/${100_000 + at}`)
    for (const key of keys) state.store.put(key, new Uint8Array(500), state.revision + 1)
    const read = open(state, { prefix: "k/" }, state.revision)
    read()
    const deleteRevision = state.revision + 1
    for (const key of keys) state.store.delete(key, deleteRevision)
    const [event, ...others] = read()
    assert.isEmpty(others)
    assert.strictEqual(
      event?._tag === "Changes" && event.changes.map(({ previous }) => previous?.key).join(),
      keys.join()
    )
  })

describe("a compaction", () => {
  const withThreeWrites = () => {
    const state = new KvState(mebibyte)
    write(state, 3)
    return state
  }

  it("changes the digest of the state", () => {
    const state = withThreeWrites()
    const digest = () => structure.digest!(state)()
    const before = digest()
    state.store.compactedRevision = 3
    assert.notStrictEqual(digest(), before)
  })

  it("survives a snapshot, and neither of them ends a watch that is already open", () => {
    const state = withThreeWrites()
    const read = open(state, "other", 0)
    state.store.compactedRevision = 3
    assert.strictEqual(restored(state).compactedRevision, 3)
    assert.lengthOf(read(), 3)
  })
})

it("a watch ends with Compacted if the history drops a large revision that was sent only in part", () => {
  const state = new KvState(4 * mebibyte)
  // Revision 1 has 3 MiB, and a node sends it in parts of about 1 MiB.
  for (let at = 0; at < 6; at++) state.store.put(`k/${at}`, new Uint8Array(mebibyte / 2), 1)
  // `LocalWatch` would read all parts at once, so this test reads the encoded parts itself.
  const request = { range: { from: "k", to: "l" }, after: 0, entries: "None", previous: false } as const
  const watch = state.watches.open(request, () => {})
  const decode = WatchCodec.decoder()
  // The decoder holds the first part back, because the revision is incomplete.
  assert.isUndefined(decode(watch.next()!))
  // These writes push revision 1 out of the history.
  write(state, 10_000)
  assert.propertyVal(decode(watch.next()!), "_tag", "Compacted")
})

it("a revision of hundreds of keys reaches the watch of each key once", () => {
  const state = new KvState(mebibyte)
  const keys = Array.from({ length: 300 }, (_, at) => `${100 + at}`)
  // There is one watch for each key, and a last one for all keys.
  const reads = [...keys, { prefix: "" }].map((range) => open(state, range, 0))
  for (const read of reads) read()
  writeManyKeysAtOnce(state)
  assert.deepStrictEqual(
    reads.flatMap((read) => summarize(read())),
    [...keys, keys.join()]
  )
})

it("a watch that resumes at a lagging node does not get the changes that it already has", () => {
  const state = new KvState(mebibyte)
  // The client has got revision 1 from another node. This node applies it only after the watch has opened.
  const read = open(state, { prefix: "" }, 1)
  writeManyKeysAtOnce(state)
  write(state, 1, () => "new")
  assert.deepStrictEqual(summarize(read()), ["new"])
})

it("a watch gets all parts of a large revision from the history before the next revision", () => {
  const state = new KvState(16 * mebibyte)
  // Revision 1 has 1.5 MiB, which a node sends in two parts.
  for (const key of ["a", "b", "c"]) state.store.put(key, new Uint8Array(mebibyte / 2), 1)
  write(state, 1, () => "d")
  assert.deepStrictEqual(summarize(open(state, { prefix: "" }, 0)()), ["a,b,c", "d"])
})

describe("a watch that has not yet read a change ends with Compacted", () => {
  // The node tells the watch about the first key of the revision, but the watch must search for the last one.
  it.each(["100", "399"])("if its node installs a snapshot (key %s of a large revision)", (key) => {
    const state = new KvState(mebibyte)
    write(state, 1)
    const openedBefore = open(state, key, 1)
    writeManyKeysAtOnce(state)
    const openedAfter = open(state, key, 1)
    restored(state, state)
    assert.deepStrictEqual(summarize([...openedBefore(), ...openedAfter()]), ["Compacted", "Compacted"])
  })

  it("if its node installs two snapshots in a row", () => {
    const state = new KvState(mebibyte)
    const read = open(state, "other", 0)
    write(state, 3)
    restored(state, restored(state, state))
    assert.deepStrictEqual(summarize(read()), ["Compacted"])
  })

  it("if the history drops the change", () => {
    const state = new KvState(20_000)
    write(state, 1, () => "a")
    const read = open(state, "a", 0)
    // These writes are several times the size of the history.
    write(state, 1000)
    assert.deepStrictEqual(summarize(read()), ["Compacted"])
  })
})

it("a closed watch is no longer woken", () => {
  const state = new KvState(mebibyte)
  LocalWatch.open(state, { range: "other", after: 0, previous: false }, () => assert.fail("woken")).close()
  write(state, 1)
  assert.strictEqual(state.watches.size, 0)
})
