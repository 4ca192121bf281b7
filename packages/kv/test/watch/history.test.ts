/**
 * What watches and reads of older revisions get from a node's _change history_ (`watches.journal`): the
 * recent changes that it keeps in a limited amount of memory. The history drops its oldest changes when it is
 * full, and is empty after a restore from a snapshot.
 *
 * The tests write directly to a real `KvState`, without a node, and watch it through `LocalWatch`. Besides
 * changes, a watch can deliver:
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

/** An empty state whose change history has this size. */
const makeState = ({ historyBytes = mebibyte } = {}) => new KvState(historyBytes)

/** Writes each of these keys in a new revision. */
const write = (state: KvState, ...keys: ReadonlyArray<string>): void => {
  for (const key of keys) state.store.put(key, value, state.revision + 1)
}

/** Writes a key, by default "other", several times, each in a new revision. */
const writeRepeatedly = (state: KvState, { key = "other", times }: { key?: string; times: number }): void => {
  for (let count = 0; count < times; count++) write(state, key)
}

/** Deletes a key in a new revision. */
const remove = (state: KvState, key: string): void => {
  state.store.delete(key, state.revision + 1)
}

/**
 * Opens a watch of the changes after a revision. Its `read` returns the events since the last call. Like a
 * real client, it reads only if the watch has woken it, so a missing wake-up fails the test.
 */
const watch = (state: KvState, range: KeyRange, { after }: { readonly after: number }) => {
  let isReady = true
  const cursor = LocalWatch.open(state, { range, after, previous: true }, () => {
    isReady = true
  })
  const read = (): ReadonlyArray<LocalWatch.Event> => {
    const events: Array<LocalWatch.Event> = []
    while (isReady) {
      isReady = false
      for (let event = cursor.next(); event !== undefined; event = cursor.next()) events.push(event)
    }
    return events
  }
  return { read }
}

/** A progress notice. */
const progress = (revision: number): LocalWatch.Event => ({ _tag: "Changes", revision, changes: [] })

/** Takes a snapshot of `state`, and restores it into the state `into`. */
const copyThroughSnapshot = (state: KvState, { into }: { readonly into: KvState }): KvState => {
  const restore = structure.restore({ index: state.revision } as Parameters<typeof structure.restore>[0])
  for (const chunk of structure.snapshot(state)) restore.add(chunk)
  return restore.finish(into)
}

/** A new state with the same contents but an empty history, as after a restart. */
const restored = (state: KvState) => copyThroughSnapshot(state, { into: makeState() })

/** Empties the history but leaves the watches open, as when a running node installs its leader's snapshot. */
const installSnapshot = (state: KvState) => copyThroughSnapshot(state, { into: state })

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
 * Writes the 300 keys from "399" down to "100" in one revision. In that order, each key must be checked
 * against every watch of a range that is not a prefix. So the lookups reach their limit (`maxChecksPerWatch`
 * in `Watches.ts`) before the last key, and the watches must search for the rest.
 */
const writeManyKeysAtOnce = (state: KvState): void => {
  // These watches outnumber those of any test, so that they decide the average.
  for (let count = 0; count < 1000; count++) watch(state, { from: "x", to: "z" }, { after: 0 })
  const revision = state.revision + 1
  for (let key = 399; key >= 100; key--) state.store.put(`${key}`, value, revision)
}

describe("a watch of a range in which nothing changes", () => {
  if (includesSlow)
    it("resumes after 200,000 changes of other keys in a history of 64 MiB", () => {
      const state = makeState({ historyBytes: 64 * mebibyte })
      writeRepeatedly(state, { times: 200_000 })
      assert.deepStrictEqual(watch(state, { prefix: "quiet/" }, { after: 0 }).read(), [progress(200_000)])
    })

  it("gets a few progress notices, which always keep its last revision within the history", () => {
    const state = makeState()
    const watcher = watch(state, { prefix: "quiet/" }, { after: 0 })
    const knownRevisions = [0]
    for (let round = 0; round < 20_000; round++) {
      write(state, "other")
      for (const event of watcher.read()) {
        if (event._tag !== "Changes") assert.fail(`the watch ended in round ${round}`)
        knownRevisions.push(event.revision)
      }
      assert.isAtLeast(knownRevisions.at(-1)!, state.watches.journal.oldest, `round ${round}`)
    }
    // The history has dropped most of the writes, and fewer than one in a thousand has caused a notice.
    assert.isAbove(state.watches.journal.oldest, 15_000)
    assert.isBelow(knownRevisions.length, 20)
  })

  it("is told the revision of a snapshot, from which it can resume after the node has restarted", () => {
    const state = makeState()
    const watcher = watch(state, { prefix: "quiet/" }, { after: 0 })
    // After this first read, `read` returns events only if the node has woken the watch.
    watcher.read()
    writeRepeatedly(state, { times: 3 })
    const restarted = restored(state)
    assert.deepStrictEqual(watcher.read(), [progress(3)])
    write(restarted, "other")
    assert.deepStrictEqual(watch(restarted, { prefix: "quiet/" }, { after: 3 }).read(), [progress(4)])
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
    const state = makeState()
    write(state, "registry/config/0", "registry/config/1")
    meanwhile(state)
    for (let at = 0; at < 3000; at++) {
      // Multiplying by a prime scrambles the order of the keys.
      const key = `registry/${at % 2 === 0 ? "bindings" : "events"}/${(at * 7919) % 3000}`
      write(state, key)
      remove(state, key)
    }
    return restored(state)
  }
  const tagsOf = (events: ReadonlyArray<LocalWatch.Event>) => events.map(({ _tag }) => _tag)

  it("continues if keys were deleted only under other prefixes, although the summary of deletions stays small", () => {
    const state = afterRestart()
    assert.deepStrictEqual(watch(state, quiet, { after }).read(), [progress(state.revision)])
    // A full list of the deleted keys would take about 90,000 bytes.
    assert.isBelow(state.store.deletions.encode().byteLength, 20_000)
    // In contrast, a watch of a prefix that has had deletions cannot resume.
    assert.deepStrictEqual(tagsOf(watch(state, { prefix: "registry/events/" }, { after }).read()), [
      "Compacted"
    ])
  })

  it("gets the changes to the prefix if they all came after the restart", () => {
    const state = afterRestart()
    write(state, "registry/config/1", "registry/config/2")
    const revisions = watch(state, quiet, { after })
      .read()
      .map((event) => event._tag === "Changes" && event.revision)
    assert.deepStrictEqual(revisions, [state.revision - 1, state.revision])
  })

  it.each<[string, (state: KvState) => void]>([
    ["written", (state) => write(state, "registry/config/0")],
    ["deleted", (state) => remove(state, "registry/config/0")],
    [
      "created and deleted",
      (state) => {
        write(state, "registry/config/x")
        remove(state, "registry/config/x")
      }
    ]
  ])(
    "ends with Compacted if one of its keys was %s before the restart, even if a later write is in the history",
    (_, meanwhile) => {
      const state = afterRestart(meanwhile)
      assert.deepStrictEqual(tagsOf(watch(state, quiet, { after }).read()), ["Compacted"])
      write(state, "registry/config/0")
      assert.deepStrictEqual(tagsOf(watch(state, quiet, { after }).read()), ["Compacted"])
    }
  )
})

describe("a watch of one key that resumes from before the start of the history", () => {
  /**
   * A state that was restored at revision 5. The watches resume after revision 3, when all three keys exist.
   * Revision 4 writes "changed" again, and revision 5 deletes "deleted".
   */
  const afterRestore = () => {
    const state = makeState()
    write(state, "same", "deleted", "changed", "changed")
    remove(state, "deleted")
    return restored(state)
  }

  it("continues if the key is unchanged, and gets its later changes", () => {
    const state = afterRestore()
    const watcher = watch(state, "same", { after: 3 })
    assert.deepStrictEqual(watcher.read(), [progress(5)])
    remove(state, "same")
    assert.deepNestedInclude(watcher.read()[0], { revision: 6, "changes[0]._tag": "Delete" })
  })

  it.each(["changed", "deleted"])("ends with Compacted if the key was %s", (key) => {
    assert.deepStrictEqual(watch(afterRestore(), key, { after: 3 }).read(), [
      { _tag: "Compacted", oldest: 5 }
    ])
  })

  it("ends with Compacted if the store was compacted past its revision, although the key is unchanged", () => {
    const state = afterRestore()
    state.store.compactedRevision = 5
    assert.propertyVal(watch(state, "same", { after: 3 }).read()[0], "_tag", "Compacted")
  })

  it("ends with Compacted if its revision may come from a cluster that was replaced by a backup", () => {
    const state = afterRestore()
    // A cluster that is restored from a backup continues at a far higher log index. A revision in the gap can
    // only come from the lost cluster, which may have changed the key after the backup.
    const firstRevisionAfterBackup = 1.7e15
    const lostRevision = 9
    state.store.put("other", value, firstRevisionAfterBackup)
    assert.propertyVal(watch(restored(state), "same", { after: lostRevision }).read()[0], "_tag", "Compacted")
  })
})

describe("a compaction", () => {
  const withThreeWrites = () => {
    const state = makeState()
    writeRepeatedly(state, { times: 3 })
    return state
  }

  it("changes the digest of the state", () => {
    const state = withThreeWrites()
    const digest = () => structure.digest!(state)()
    const before = digest()
    state.store.compactedRevision = 3
    assert.notStrictEqual(digest(), before)
  })

  it("at revision 2 still lets a watch begin after revision 0, because no write can have revision 1", () => {
    const state = makeState()
    // In a real log, index 1 is the entry of the first leader.
    state.store.put("k", value, 2)
    state.store.compactedRevision = 2
    assert.deepNestedInclude(watch(state, "k", { after: 0 }).read()[0], { _tag: "Changes", revision: 2 })
  })

  it("survives a snapshot, and neither of them ends a watch that is already open", () => {
    const state = withThreeWrites()
    const watcher = watch(state, "other", { after: 0 })
    state.store.compactedRevision = 3
    assert.strictEqual(restored(state).compactedRevision, 3)
    assert.lengthOf(watcher.read(), 3)
  })
})

describe("a revision with many keys or bytes", () => {
  if (includesSlow)
    it("a watch gets the previous entries of 20,000 keys that one revision deletes", () => {
      const state = makeState({ historyBytes: 64 * mebibyte })
      const keys = Array.from({ length: 20_000 }, (_, at) => `k/${100_000 + at}`)
      for (const key of keys) state.store.put(key, new Uint8Array(500), state.revision + 1)
      const watcher = watch(state, { prefix: "k/" }, { after: state.revision })
      // After this first read, `read` returns events only if the node has woken the watch.
      watcher.read()
      const deleteRevision = state.revision + 1
      for (const key of keys) state.store.delete(key, deleteRevision)
      const [event, ...others] = watcher.read()
      assert.isEmpty(others)
      assert.strictEqual(
        event?._tag === "Changes" && event.changes.map(({ previous }) => previous?.key).join(),
        keys.join()
      )
    })

  it("a watch ends with Compacted if the history drops a large revision that was sent only in part", () => {
    const state = makeState({ historyBytes: 4 * mebibyte })
    // Revision 1 has 3 MiB, and a node sends it in parts of about 1 MiB.
    for (let at = 0; at < 6; at++) state.store.put(`k/${at}`, new Uint8Array(mebibyte / 2), 1)
    // `LocalWatch` would read all parts at once, so this test reads the encoded parts itself.
    const request = { range: { from: "k", to: "l" }, after: 0, entries: "None", previous: false } as const
    const subscription = state.watches.open(request, () => {})
    const decode = WatchCodec.decoder()
    // The decoder holds the first part back, because the revision is incomplete.
    assert.isUndefined(decode(subscription.next()!))
    // These writes push revision 1 out of the history.
    writeRepeatedly(state, { times: 10_000 })
    assert.propertyVal(decode(subscription.next()!), "_tag", "Compacted")
  })

  it("a revision of hundreds of keys reaches the watch of each key once", () => {
    const state = makeState()
    const keys = Array.from({ length: 300 }, (_, at) => `${100 + at}`)
    // There is one watch for each key, and a last one for all keys.
    const watchers = [...keys, { prefix: "" }].map((range) => watch(state, range, { after: 0 }))
    // After this first read, `read` returns events only if the node has woken the watch.
    for (const watcher of watchers) watcher.read()
    writeManyKeysAtOnce(state)
    assert.deepStrictEqual(
      watchers.flatMap((watcher) => summarize(watcher.read())),
      [...keys, keys.toReversed().join()]
    )
  })

  it("a watch that resumes at a lagging node does not get the changes that it already has", () => {
    const state = makeState()
    // The client has got revision 1 from another node. This node applies it only after the watch has opened.
    const watcher = watch(state, { prefix: "" }, { after: 1 })
    writeManyKeysAtOnce(state)
    write(state, "new")
    assert.deepStrictEqual(summarize(watcher.read()), ["new"])
  })

  it("a watch gets all parts of a large revision from the history before the next revision", () => {
    const state = makeState({ historyBytes: 16 * mebibyte })
    // Revision 1 has 1.5 MiB, which a node sends in two parts.
    for (const key of ["a", "b", "c"]) state.store.put(key, new Uint8Array(mebibyte / 2), 1)
    write(state, "d")
    assert.deepStrictEqual(summarize(watch(state, { prefix: "" }, { after: 0 }).read()), ["a,b,c", "d"])
  })
})

describe("a watch that has not yet read a change ends with Compacted", () => {
  // The node tells the watch about the first key of the revision, but the watch must search for the last one.
  it.each(["399", "100"])("if its node installs a snapshot (key %s of a large revision)", (key) => {
    const state = makeState()
    write(state, "other")
    const openedBefore = watch(state, key, { after: 1 })
    writeManyKeysAtOnce(state)
    const openedAfter = watch(state, key, { after: 1 })
    installSnapshot(state)
    assert.deepStrictEqual(summarize([...openedBefore.read(), ...openedAfter.read()]), [
      "Compacted",
      "Compacted"
    ])
  })

  it("if its node installs two snapshots in a row", () => {
    const state = makeState()
    const watcher = watch(state, "other", { after: 0 })
    writeRepeatedly(state, { times: 3 })
    const afterFirst = installSnapshot(state)
    copyThroughSnapshot(state, { into: afterFirst })
    assert.deepStrictEqual(summarize(watcher.read()), ["Compacted"])
  })

  it("if the history drops the change", () => {
    const state = makeState({ historyBytes: 20_000 })
    write(state, "a")
    const watcher = watch(state, "a", { after: 0 })
    // These writes are several times the size of the history.
    writeRepeatedly(state, { times: 1000 })
    assert.deepStrictEqual(summarize(watcher.read()), ["Compacted"])
  })
})

describe("a closed watch", () => {
  it("is no longer woken", () => {
    const state = makeState()
    LocalWatch.open(state, { range: "other", after: 0, previous: false }, () => assert.fail("woken")).close()
    write(state, "other")
    assert.strictEqual(state.watches.size, 0)
  })
})

describe("the summary of deletions", () => {
  it("misses no deletion, even after it has merged prefixes many times", () => {
    const deletions = new Deletions()
    // These are far more than the 512 prefixes that the summary keeps. They come in a scrambled order, base 5
    // gives them many common prefixes, and some are longer than the 96 bytes that it keeps of a key.
    const keys = Array.from({ length: 3000 }, (_, at) => {
      const scrambled = (at * 7919) % 2003
      const padding = "é".repeat(at % 70)
      return scrambled.toString(5) + padding
    })
    for (const [at, key] of keys.entries()) deletions.add(key, at + 1)
    // Each key was deleted at revision `at + 1`, so the summary must report it after revision `at`.
    for (const [at, key] of keys.entries())
      assert.isTrue(deletions.mayHaveAfter({ from: key, to: `${key}\0` }, at), key)
    assert.isFalse(deletions.mayHaveAfter({ from: "", to: null }, keys.length))
  })
})

describe("a read at an older revision", () => {
  it("undoes up to 16,384 changes of its range, and any number of others", () => {
    // The limit is defined in `PastRecords.ts`.
    const maxUndoneChanges = 16_384
    const state = makeState({ historyBytes: 64 * mebibyte })
    write(state, "quiet")
    const busyWrites = maxUndoneChanges + 6
    writeRepeatedly(state, { key: "busy", times: busyWrites })
    const lastRevision = 1 + busyWrites

    // This range has only "quiet", so none of the changes must be undone.
    assert.deepInclude(state.range({ range: { from: "q", to: null }, revision: 1 }), { count: 1 })

    // The range of all keys can be read only as far back as the limit.
    const range = { from: "", to: null }
    const oldest = lastRevision - maxUndoneChanges
    assert.deepStrictEqual(state.range({ range, revision: oldest - 1 }), {
      _tag: "NoHistory",
      oldest,
      revision: lastRevision
    })
    assert.deepInclude(state.range({ range, revision: oldest }), { count: 2 })
  })
})
