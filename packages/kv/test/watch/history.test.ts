/** What a node's bounded history can serve, through `LocalWatch`. */
import { assert, describe, it } from "@effect/vitest"
import type { KeyRange } from "../../src/Kv.ts"
import * as LocalWatch from "../../src/internal/watch/LocalWatch.ts"
import { KvState, structure } from "../../src/internal/machine/KvState.ts"
import { Deletions } from "../../src/internal/store/Deletions.ts"
import * as WatchCodec from "../../src/internal/watch/WatchCodec.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const mebibyte = 1024 * 1024
const value = new Uint8Array(100)

const write = (state: KvState, count: number, keyOf: (at: number) => string = () => "other"): void => {
  for (let at = 0; at < count; at++) state.store.put(keyOf(at), value, state.revision + 1)
}

/** A watch, and a function that returns the events that it has announced since the last call. */
const open = (state: KvState, range: KeyRange, after: number) => {
  let isReady = true
  const cursor = LocalWatch.open(state, { range, after, previous: true }, () => void (isReady = true))
  return (): ReadonlyArray<LocalWatch.Event> => {
    const events: Array<LocalWatch.Event> = []
    while (isReady) {
      isReady = false
      for (let event = cursor.next(); event !== undefined; event = cursor.next()) events.push(event)
    }
    return events
  }
}

const progress = (revision: number): LocalWatch.Event => ({ _tag: "Changes", revision, changes: [] })

const restored = (state: KvState, into = new KvState(mebibyte)): KvState => {
  const restore = structure.restore({ index: state.revision } as Parameters<typeof structure.restore>[0])
  for (const chunk of structure.snapshot(state)) restore.add(chunk)
  return restore.finish(into)
}

/** The keys of each event that is more than a progress notice. */
const summarize = (events: ReadonlyArray<LocalWatch.Event>): ReadonlyArray<string> =>
  events
    .map((event) =>
      event._tag === "Changes"
        ? event.changes.map((change) => (change._tag === "Put" ? change.entry : change).key).join()
        : event._tag
    )
    .filter((keys) => keys !== "")

/** Writes the keys from "100" to "399" in one revision. */
const writeMany = (state: KvState): void => {
  const revision = state.revision + 1
  for (let key = 100; key < 400; key++) state.store.put(`${key}`, value, revision)
}

describe("a watch of a quiet range", () => {
  if (includesSlow)
    it("resumes after 200,000 changes of other keys in a history of 64 MiB", () => {
      const state = new KvState(64 * mebibyte)
      write(state, 200_000)
      assert.deepStrictEqual(open(state, { prefix: "quiet/" }, 0)(), [progress(200_000)])
    })

  it("always knows a revision that is still in the history, from a few progress notices", () => {
    const state = new KvState(mebibyte)
    const read = open(state, { prefix: "quiet/" }, 0)
    const revisions = [0]
    for (let round = 0; round < 20_000; round++) {
      write(state, 1)
      for (const event of read()) revisions.push(event._tag === "Changes" ? event.revision : -1)
      if (revisions.at(-1)! < state.watches.journal.oldest) assert.fail(`passed in round ${round}`)
    }
    assert.isAbove(state.watches.journal.oldest, 15_000)
    assert.isBelow(revisions.length, 20)
  })

  it("learns the revision of a snapshot, and so resumes after a restart", () => {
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

describe("a watch of a prefix, without history,", () => {
  /** Two keys of the prefix, then other writes and deletions, then a restart. */
  const afterRestart = (meanwhile: (state: KvState) => unknown = () => undefined) => {
    const state = new KvState(mebibyte)
    write(state, 2, (at) => `registry/config/${at}`)
    meanwhile(state)
    for (let at = 0; at < 3000; at++) {
      const key = `registry/${at % 2 === 0 ? "bindings" : "events"}/${(at * 7919) % 3000}`
      write(state, 1, () => key)
      state.store.delete(key, state.revision + 1)
    }
    return restored(state)
  }
  const quiet = { prefix: "registry/config/" }
  const tagsOf = (events: ReadonlyArray<LocalWatch.Event>) => events.map(({ _tag }) => _tag)

  it("continues if only other keys were written and deleted, and the summary of those stays small", () => {
    const state = afterRestart()
    assert.deepStrictEqual(open(state, quiet, 2)(), [progress(state.revision)])
    assert.isBelow(state.store.deletions.encode().byteLength, 20_000)
    assert.deepStrictEqual(tagsOf(open(state, { prefix: "registry/events/" }, 2)()), ["Compacted"])
  })

  it("gets the changes that the history has again", () => {
    const state = afterRestart()
    write(state, 2, (at) => `registry/config/${at + 1}`)
    const revisions = open(state, quiet, 2)().map((event) => event._tag === "Changes" && event.revision)
    assert.deepStrictEqual(revisions, [state.revision - 1, state.revision])
  })

  it.each<[string, (state: KvState) => unknown]>([
    ["written", (state) => write(state, 1, () => "registry/config/0")],
    ["deleted", (state) => state.store.delete("registry/config/0", 3)],
    [
      "created and deleted",
      (state) => [write(state, 1, () => "registry/config/x"), state.store.delete("registry/config/x", 4)]
    ]
  ])("is compacted if a key was %s, also if it is written again later", (_, meanwhile) => {
    const state = afterRestart(meanwhile)
    assert.deepStrictEqual(tagsOf(open(state, quiet, 2)()), ["Compacted"])
    write(state, 1, () => "registry/config/0")
    assert.deepStrictEqual(tagsOf(open(state, quiet, 2)()), ["Compacted"])
  })
})

it("the summary of deletions misses none, however often it was merged", () => {
  const deletions = new Deletions()
  const keys = Array.from({ length: 3000 }, (_, at) => ((at * 7919) % 2003).toString(5) + "é".repeat(at % 70))
  for (const [at, key] of keys.entries()) deletions.add(key, at + 1)
  for (const [at, key] of keys.entries())
    assert.isTrue(deletions.mayHaveAfter({ from: key, to: `${key}\0` }, at), key)
  assert.isFalse(deletions.mayHaveAfter({ from: "", to: null }, keys.length))
})

it("a watch from the revision 2 is served after a compaction at 2", () => {
  const state = new KvState(mebibyte)
  state.store.put("k", value, 2)
  state.store.compactedRevision = 2
  assert.deepNestedInclude(open(state, "k", 0)()[0], { _tag: "Changes", revision: 2 })
})

describe("a watch of one key, without history,", () => {
  const afterRestore = () => {
    const state = new KvState(mebibyte)
    write(state, 4, (at) => ["same", "deleted", "changed", "changed"][at]!)
    state.store.delete("deleted", 5)
    return restored(state)
  }

  it("continues if the key is unchanged", () => {
    const state = afterRestore()
    const read = open(state, "same", 3)
    assert.deepStrictEqual(read(), [progress(5)])
    state.store.delete("same", 6)
    assert.deepNestedInclude(read()[0], { revision: 6, "changes[0]._tag": "Delete" })
  })

  it.each(["changed", "deleted"])("is compacted if the key was %s", (key) => {
    assert.deepStrictEqual(open(afterRestore(), key, 3)(), [{ _tag: "Compacted", oldest: 5 }])
  })

  it("is compacted if it begins before the compacted revision", () => {
    const state = afterRestore()
    state.store.compactedRevision = 5
    assert.propertyVal(open(state, "same", 3)()[0], "_tag", "Compacted")
  })

  it("is compacted if its revision may be of the cluster before a restored backup", () => {
    const state = afterRestore()
    state.store.put("other", value, 1.7e15)
    assert.propertyVal(open(restored(state), "same", 9)()[0], "_tag", "Compacted")
  })
})

it("a read at an older revision undoes up to 16,384 changes of its range, and any number of others", () => {
  const state = new KvState(64 * mebibyte)
  write(state, 1, () => "quiet")
  write(state, 16_390, () => "busy")
  assert.deepInclude(state.range({ range: { from: "q", to: null }, revision: 1 }), { count: 1 })
  const range = { from: "", to: null }
  assert.deepStrictEqual(state.range({ range, revision: 6 }), {
    _tag: "NoHistory",
    oldest: 7,
    revision: 16_391
  })
  assert.deepInclude(state.range({ range, revision: 7 }), { count: 2 })
})

if (includesSlow)
  it("a watch gets the previous entries of 20,000 keys that one revision deletes", () => {
    const state = new KvState(64 * mebibyte)
    const keys = Array.from({ length: 20_000 }, (_, at) => `k/${100_000 + at}`)
    for (const key of keys) state.store.put(key, new Uint8Array(500), state.revision + 1)
    const read = open(state, { prefix: "k/" }, state.revision)
    read()
    for (const key of keys) state.store.delete(key, 20_001)
    const [event, ...others] = read()
    assert.isEmpty(others)
    assert.strictEqual(
      event?._tag === "Changes" && event.changes.map(({ previous }) => previous?.key).join(),
      keys.join()
    )
  })

it("compaction changes the digest, survives a snapshot, and does not end an open watch", () => {
  const state = new KvState(mebibyte)
  write(state, 3)
  const digest = () => structure.digest!(state)()
  const [before, read] = [digest(), open(state, "other", 0)]
  state.store.compactedRevision = 3
  assert.notStrictEqual(digest(), before)
  assert.strictEqual(restored(state).compactedRevision, 3)
  assert.lengthOf(read(), 3)
})

it("a revision that is compacted while it is sent in parts is not delivered", () => {
  const state = new KvState(4 * mebibyte)
  for (let at = 0; at < 6; at++) state.store.put(`k/${at}`, new Uint8Array(mebibyte / 2), 1)
  const request = { range: { from: "k", to: "l" }, after: 0, entries: "None", previous: false } as const
  const [watch, decode] = [state.watches.open(request, () => {}), WatchCodec.decoder()]
  assert.isUndefined(decode(watch.next()!))
  write(state, 10_000)
  assert.propertyVal(decode(watch.next()!), "_tag", "Compacted")
})

it("a revision of hundreds of keys reaches the watch of each key once", () => {
  const state = new KvState(mebibyte)
  const keys = Array.from({ length: 300 }, (_, at) => `${100 + at}`)
  const reads = [...keys, { prefix: "" }].map((range) => open(state, range, 0))
  for (const read of reads) read()
  writeMany(state)
  assert.deepStrictEqual(
    reads.flatMap((read) => summarize(read())),
    [...keys, keys.join()]
  )
})

it("a watch that resumes at a lagging node does not get the changes that it already has", () => {
  const state = new KvState(mebibyte)
  const read = open(state, { prefix: "" }, 1)
  writeMany(state)
  write(state, 1, () => "new")
  assert.deepStrictEqual(summarize(read()), ["new"])
})

it("a watch gets all parts of a large revision from the history before the next revision", () => {
  const state = new KvState(16 * mebibyte)
  for (const key of ["a", "b", "c"]) state.store.put(key, new Uint8Array(mebibyte / 2), 1)
  write(state, 1, () => "d")
  assert.deepStrictEqual(summarize(open(state, { prefix: "" }, 0)()), ["a,b,c", "d"])
})

describe("a watch that has not read a change is told that it has missed it", () => {
  it.each(["100", "399"])("if its node installs a snapshot (key %s of a large revision)", (key) => {
    const state = new KvState(mebibyte)
    write(state, 1)
    const openedBefore = open(state, key, 1)
    writeMany(state)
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
