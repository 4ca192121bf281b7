/**
 * The node's side of watches (`Watches`), checked against a simple model of all writes (`HistoryModel`). The
 * stores, watches and snapshots are real. There is no Raft and no network: the tests apply writes to each
 * node by hand, and decide when a client reads.
 *
 * A node serves watches from its _change history_ (`journal`), the recent changes that it keeps in a limited
 * amount of memory. It sends a client these _items_:
 *
 * - `Changes`: those of one revision. Without any changes, the item is a _progress notice_, which says that
 *   the range is unchanged up to its revision.
 * - `Entries`: a part of a _listing_, which is all entries of the range at one revision.
 * - `Compacted`: the node no longer has the changes that the client needs, and the watch ends.
 *
 * A request's field `entries` says when the client wants a listing: never ("None"), in place of `Compacted`
 * ("IfCompacted"), or also at the start ("First").
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import type { Subscription } from "@effect-raft/core/internal/machines/model/Handler"
import { sample, scaled } from "../../../../tools/vitest/Scale.ts"
import * as KvSnapshot from "../../src/internal/machine/KvSnapshot.ts"
import type { Entry } from "../../src/internal/store/Entry.ts"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import { KvStore } from "../../src/internal/store/KvStore.ts"
import { Unreadable } from "../../src/internal/store/PastRecords.ts"
import * as WatchCodec from "../../src/internal/watch/WatchCodec.ts"
import { Watches } from "../../src/internal/watch/Watches.ts"
import { HistoryModel, type Write } from "../support/HistoryModel.ts"

/** The keys of the random writes. "\udc80" to "\udcff" stand for single bytes (see `Key.ts`). */
const keys = ["a", "a/1", "a/2", "b", "b/1", "ключ", "\u{1F511}", "\udcd0", "\udcd0\udcff", "\udcff"]
/** The ranges that the clients of the random test watch: single keys, prefixes, and other bounds. */
const ranges: ReadonlyArray<KeyRange.KeyRange> = [
  "a",
  "b/1",
  { prefix: "a" },
  { prefix: "a/" },
  { prefix: "" },
  { from: "a/2" },
  { from: "a", to: "b" },
  { prefix: "none" },
  // 0xd0 is the first byte of "ключ".
  { prefix: "\udcd0" },
  { from: "\udc80", to: "\udcff" },
  "\udcff"
]

/** The size of a change history that holds no more than a few hundred small changes. */
const smallHistoryBytes = 20_000

/** One node's copy of the store, with its watches. */
class Node {
  store = new KvStore()
  readonly watches: Watches
  /** How many writes the node has applied, or has got in a snapshot. */
  applied = 0

  constructor(historyBytes: number) {
    this.watches = new Watches(this.store, historyBytes)
  }

  apply({ revision, values }: Write): void {
    for (const [key, value] of values) {
      if (value === undefined) this.store.delete(key, revision)
      else this.store.put(key, value, revision)
    }
    this.applied += 1
  }

  /** Installs a snapshot of another node. This empties the history, but the watches stay open. */
  restoreFrom(other: Node): void {
    const decoder = new KvSnapshot.Decoder()
    for (const chunk of KvSnapshot.encode(other.store.current, KvSnapshot.makePreamble(other.store)))
      decoder.add(chunk)
    this.store = decoder.finish()
    this.watches.restored(this.store, this.store.current.revision)
    this.applied = other.applied
  }
}

/** A client's first request. `previous` asks for the previous entry with each change. */
type ClientOptions = Omit<WatchCodec.WatchRequest, "range"> & { readonly range: KeyRange.KeyRange }

/**
 * A client with one watch. It asserts that every item agrees with the model, so a test that only lets it read
 * already checks what arrives.
 */
class Client {
  /** The client is up to date with this revision. A new connection resumes after it. */
  after: number
  readonly range: KeyRange.Bounds
  /** How many items of each kind have arrived. A listing counts once, when it is complete. */
  readonly counts = { changes: 0, progress: 0, listings: 0, compacted: 0 }
  private readonly model: HistoryModel
  private readonly request: Omit<WatchCodec.WatchRequest, "after" | "range">
  private node: Node | undefined
  private subscription: Subscription | undefined
  /** Whether the watch may have an item: it is new, has just returned one, or has called back. */
  private isReady = false
  /** Whether a listing has been completed. From then on, a reconnection needs none at the start. */
  private hasEntries = false
  /** The entries of an incomplete listing, and the revision of the latest listing. */
  private listed: Array<Entry> = []
  private listedRevision = -1

  constructor(model: HistoryModel, { after, range, ...request }: ClientOptions) {
    this.model = model
    this.range = KeyRange.from(range)
    this.after = after
    this.request = request
  }

  /** Closes the current watch, if any, and resumes at this node. */
  connect(node: Node): void {
    this.subscription?.close()
    this.node = node
    this.isReady = true
    this.listed = []
    const entries = this.request.entries === "First" && this.hasEntries ? "IfCompacted" : this.request.entries
    const request = { ...this.request, entries, after: this.after, range: this.range }
    this.subscription = node.watches.open(request, () => {
      this.isReady = true
    })
  }

  /** Asks for an item if the watch may have one. Returns whether there may be more. */
  read(): boolean {
    return this.isReady && this.poll()
  }

  /** Reads until the watch has nothing more. */
  readAll(): void {
    while (this.read()) continue
  }

  /**
   * Asks for an item even if none was announced, as a real node does for an idle stream from time to time.
   * Returns whether there may be more.
   */
  poll(): boolean {
    this.isReady = false
    const bytes = this.subscription!.next()
    if (bytes === undefined) return this.isReady
    this.isReady = true
    this.check(WatchCodec.decode(bytes))
    return true
  }

  private check(item: WatchCodec.Item): void {
    const { model, node, range } = this
    switch (item._tag) {
      case "Changes": {
        assert.isAbove(item.revision, this.after)
        assert.isAtMost(item.revision, node!.store.current.revision)
        const expected = model.between(range, this.after, item.revision)
        const withPrevious = this.request.previous
        assert.deepStrictEqual(
          item.changes,
          withPrevious ? expected : expected.map(({ previous: _, ...change }) => change)
        )
        this.after = item.revision
        this.counts[item.changes.length === 0 ? "progress" : "changes"] += 1
        return
      }
      case "Entries": {
        assert.notStrictEqual(this.request.entries, "None")
        // A different revision means that the node has begun a new listing.
        if (item.revision !== this.listedRevision) this.listed = []
        this.listedRevision = item.revision
        this.listed.push(...item.entries)
        if (!item.isLast) return
        assert.isAtLeast(item.revision, this.after)
        assert.deepStrictEqual(this.listed, model.entriesAt(range, item.revision))
        this.listed = []
        this.after = item.revision
        this.hasEntries = true
        this.counts.listings += 1
        return
      }
      case "Compacted":
        assert.strictEqual(this.request.entries, "None")
        assert.isAbove(item.oldest, this.after)
        assert.strictEqual(item.oldest, node!.watches.journal.oldest)
        // A real client would read the range again. This one only skips the gap.
        this.after = item.oldest
        this.counts.compacted += 1
        this.connect(node!)
    }
  }
}

/** A write of one key, or sometimes of up to five. A quarter of the changes are deletions. */
const randomWrite = (rng: Rng, revision: number): Write => {
  const maxValueBytes = 60
  const count = rng.below(4) === 0 ? 1 + rng.below(5) : 1
  const value = () =>
    rng.below(4) === 0 ? undefined : new Uint8Array(rng.below(maxValueBytes)).fill(rng.below(256))
  return {
    revision,
    values: new Map(Array.from({ length: count }, () => [keys[rng.below(keys.length)]!, value()]))
  }
}

/**
 * Lets three nodes apply the same random writes at different times, while clients read irregularly and move
 * between the nodes. There is a client for each range and each kind of request. Returns the clients.
 */
const runRandomly = (seed: number, historyBytes: number) => {
  const rng = makeRng(seed)
  const oneIn = (chances: number) => rng.below(chances) === 0
  const model = new HistoryModel()
  const nodes = Array.from({ length: 3 }, () => new Node(historyBytes))
  const anyNode = () => nodes[rng.below(nodes.length)]!
  const isBehind = (node: Node) => node.applied < model.writes.length
  const applyNext = (node: Node) => node.apply(model.writes[node.applied]!)
  const clients = (["None", "IfCompacted", "First"] as const).flatMap((entries) =>
    ranges.map((range, at) => new Client(model, { range, after: 0, entries, previous: at % 2 === 0 }))
  )
  for (const client of clients) client.connect(anyNode())

  let revision = 0
  for (let round = 0; round < scaled(2000, 500); round++) {
    // Revisions have gaps, because not every entry of a log is a write.
    revision += 1 + rng.below(3)
    model.write(randomWrite(rng, revision))
    // Each node may stop before it has caught up.
    for (const node of nodes) while (isBehind(node) && !oneIn(5)) applyNext(node)

    // Only one client gets a turn, so most do not read for a long time.
    const client = clients[rng.below(clients.length)]!
    if (oneIn(3)) client.readAll()
    if (oneIn(10)) client.poll()
    if (oneIn(100)) client.connect(anyNode())

    if (oneIn(10)) {
      // Pick a revision that the node can read, or one of the two just outside either end of that span.
      const node = anyNode()
      const { journal, store } = node.watches
      const highest = store.current.revision + 2
      const lowest = journal.oldestState - 2
      checkRangeAt(model, node, client.range, highest - rng.below(highest - lowest + 1))
    }

    const source = anyNode()
    const target = anyNode()
    if (oneIn(100) && source.applied > target.applied) target.restoreFrom(source)
  }

  // Once all nodes have caught up, no client may be left without a change of its range.
  for (const node of nodes) while (isBehind(node)) applyNext(node)
  for (const client of clients) {
    client.readAll()
    assert.deepStrictEqual(model.between(client.range, client.after, revision), [])
    // A poll brings a progress notice, if the client does not know the last revision yet.
    client.poll()
    assert.strictEqual(client.after, nodes[0]!.store.current.revision)
  }
  return clients
}

/** Three nodes and their model. `write` and `remove` apply to all of them at once, at revisions 1, 2, 3, … */
const makeCluster = ({ historyBytes = smallHistoryBytes } = {}) => {
  const model = new HistoryModel()
  const nodes = Array.from({ length: 3 }, () => new Node(historyBytes))
  const apply = (key: string, value: Uint8Array | undefined) => {
    const write = { revision: model.writes.length + 1, values: new Map([[key, value]]) }
    model.write(write)
    for (const node of nodes) node.apply(write)
  }
  return {
    model,
    nodes,
    write: (key: string, { bytes = 10 } = {}) => apply(key, new Uint8Array(bytes).fill(1)),
    remove: (key: string) => apply(key, undefined)
  }
}

/**
 * Asserts that a node can read a range at a revision exactly if its history covers that revision, and that it
 * then has the same entries as the model.
 */
const checkRangeAt = (model: HistoryModel, { watches }: Node, range: KeyRange.Bounds, revision: number) => {
  const records = watches.recordsAt(range, revision)
  const { journal, store } = watches
  const isCovered = revision >= journal.oldestState && revision <= store.current.revision
  assert.strictEqual(records instanceof Unreadable, !isCovered)
  if (records instanceof Unreadable) return
  const expected = model.entriesAt(range, revision)
  const entriesOf = (keys: Iterable<string>): ReadonlyArray<Entry | undefined> =>
    Array.from(keys, (key) => records.get(key))
  assert.deepStrictEqual(entriesOf(records.keys.within(range)), expected)
  assert.deepStrictEqual(entriesOf(records.keys.withinReversed(range)), expected.toReversed())
  assert.strictEqual(records.keys.count(range), expected.length)
}

const total = (clients: ReadonlyArray<Client>, kind: keyof Client["counts"]) =>
  clients.reduce((sum, { counts }) => sum + counts[kind], 0)

describe("a watch", () => {
  it.each(sample([0, 2000, 20_000, 1_000_000]))(
    "agrees with the model while nodes lag and restore snapshots and clients move, with a history of %i bytes",
    (historyBytes) => {
      const seed = historyBytes + 1
      const clients = runRandomly(seed, historyBytes)
      // The clients have checked each item. It remains to check that the run has produced these kinds of
      // items.
      for (const kind of ["progress", "listings"] as const) assert.isAbove(total(clients, kind), 0, kind)
      if (historyBytes > 0) assert.isAbove(total(clients, "changes"), 100)
    }
  )

  it("of an unchanged key can resume at another node, although writes to other keys keep overflowing the history", () => {
    const { nodes, write } = makeCluster()
    // The model is empty, because the client must not get any change.
    const model = new HistoryModel()
    const quiet = new Client(model, { range: "quiet", after: 0, entries: "None", previous: false })
    quiet.connect(nodes[0]!)
    for (let round = 0; round < 2000; round++) {
      write("busy", { bytes: 50 })
      quiet.readAll()
      // The interval is not a multiple of 3, so the client visits all three nodes.
      if (round % 497 === 0) quiet.connect(nodes[round % 3]!)
    }
    // The history has dropped more than half of the 2,000 writes.
    assert.isAbove(nodes[0]!.watches.journal.oldest, 1000)
    assert.strictEqual(quiet.counts.compacted, 0)
    assert.isBelow(quiet.counts.progress, 200, "fewer than a tenth of the writes cause a progress notice")
  })
})

describe("a watch whose node has lost a part of its history", () => {
  it("continues after the node has installed a snapshot, if it has missed no change of its key", () => {
    const { model, nodes, write } = makeCluster()
    write("a")
    const quiet = new Client(model, { range: "quiet", after: 1, entries: "None", previous: false })
    quiet.connect(nodes[0]!)
    quiet.readAll()
    for (let round = 0; round < 5; round++) write("a")

    // The new history begins at revision 6, while the client still knows only revision 1.
    nodes[0]!.restoreFrom(nodes[1]!)
    assert.strictEqual(nodes[0]!.watches.journal.oldest, 6)
    quiet.readAll()
    assert.strictEqual(quiet.counts.compacted, 0)

    write("quiet")
    quiet.readAll()
    assert.strictEqual(quiet.counts.changes, 1)
  })

  it("gets a listing if it is idle, and its node catches up from a snapshot in which its key has changed", () => {
    const { model, nodes, write } = makeCluster()
    const lagging = new Node(smallHistoryBytes)
    const client = new Client(model, { range: "a", after: 0, entries: "IfCompacted", previous: false })
    client.connect(lagging)
    client.readAll()
    for (let round = 0; round < 3; round++) write("a")
    lagging.restoreFrom(nodes[0]!)
    client.readAll()
    assert.strictEqual(client.after, 3)
    assert.strictEqual(client.counts.listings, 1)
  })

  it("gets a listing, and then the later changes, if it resumes from before a compaction", () => {
    const { model, nodes, write } = makeCluster()
    for (let round = 0; round < 5; round++) write("a")
    nodes[0]!.store.compactedRevision = 5
    const client = new Client(model, { range: "a", after: 2, entries: "IfCompacted", previous: false })
    client.connect(nodes[0]!)
    client.readAll()
    write("a")
    client.readAll()
    assert.deepInclude(client.counts, { listings: 1, changes: 1 })
  })

  it("gets Compacted if the history drops the deletion of its key before the client has read it", () => {
    const { model, nodes, remove, write } = makeCluster()
    const slow = new Client(model, { range: "a", after: 0, entries: "None", previous: false })
    write("a")
    slow.connect(nodes[0]!)
    slow.readAll()
    remove("a")
    // Write until the history has dropped the deletion, which is revision 2.
    while (nodes[0]!.watches.journal.oldest < 2) write("b", { bytes: 100 })
    slow.readAll()
    assert.strictEqual(slow.counts.compacted, 1)
  })
})

describe("a watch that begins with a listing", () => {
  it("waits until its node has applied the revision that it asks for", () => {
    const { model, nodes, write } = makeCluster()
    // The client asks for revision 3 or later, but the node has only two writes when it connects.
    const late = new Client(model, { range: "a", after: 3, entries: "First", previous: false })
    for (let round = 0; round < 2; round++) write("a")
    late.connect(nodes[0]!)
    assert.isFalse(late.read())
    write("b")
    late.readAll()
    assert.strictEqual(late.after, 3)
    assert.strictEqual(late.counts.listings, 1)
  })

  it("lists a large range at one revision, and then gets the changes that were made during the listing", () => {
    const { model, nodes, write } = makeCluster({ historyBytes: 10_000_000 })
    // These 500 KB need several items, because an item is full at 64 KiB.
    for (let at = 0; at < 100; at++) write(`large/${at}`, { bytes: 5000 })
    const client = new Client(model, {
      range: { prefix: "large/" },
      after: 0,
      entries: "First",
      previous: false
    })
    client.connect(nodes[0]!)

    // After each item, overwrite the key that is listed last.
    let items = 0
    while (client.counts.listings === 0) {
      assert.isTrue(client.read())
      write("large/99", { bytes: 100 })
      items += 1
    }
    assert.isAbove(items, 5)
    client.readAll()
    assert.strictEqual(client.counts.changes, items)
  })

  it("starts its listing over at the current revision if the client stops reading while the history overflows", () => {
    const { model, nodes, write } = makeCluster()
    for (let at = 0; at < 100; at++) write(`large/${at}`, { bytes: 2000 })
    const client = new Client(model, {
      range: { prefix: "large/" },
      after: 0,
      entries: "First",
      previous: false
    })
    client.connect(nodes[0]!)

    // The client reads the first of several items. Then so much is written that the node gives up the state
    // of that revision (`maxIdleQuarters` in `Listing.ts`).
    client.read()
    for (let round = 0; round < 1000; round++) write("b", { bytes: 50 })
    client.readAll()
    // The only complete listing is the one after all the writes.
    assert.strictEqual(client.after, 100 + 1000)
    assert.strictEqual(client.counts.listings, 1)
  })
})
