/**
 * Watches of several nodes that apply the same writes at different times and restore snapshots, compared with
 * a naive model. Clients read slowly, stop reading, and continue at other nodes.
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

const keys = ["a", "a/1", "a/2", "b", "b/1", "ключ", "\u{1F511}", "\udcd0", "\udcd0\udcff", "\udcff"]
const ranges: ReadonlyArray<KeyRange.KeyRange> = [
  ...["a", "b/1", { prefix: "a" }, { prefix: "a/" }, { prefix: "" }],
  ...[{ from: "a/2" }, { from: "a", to: "b" }, { prefix: "none" }],
  // The first byte of "ключ".
  ...[{ prefix: "\udcd0" }, { from: "\udc80", to: "\udcff" }, "\udcff"]
]

class Node {
  store = new KvStore()
  readonly watches: Watches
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

  restoreFrom(other: Node): void {
    const reading = new KvSnapshot.Decoder()
    for (const chunk of KvSnapshot.encode(other.store.current, KvSnapshot.makePreamble(other.store)))
      reading.add(chunk)
    this.store = reading.finish()
    this.watches.restored(this.store, this.store.current.revision)
    this.applied = other.applied
  }
}

/** A client that checks every item against the model. */
class Client {
  /** Everything up to this revision was received. */
  after: number
  readonly range: KeyRange.Bounds
  readonly counts = { changes: 0, progress: 0, resets: 0, compacted: 0 }
  private readonly model: HistoryModel
  private readonly request: Omit<WatchCodec.WatchRequest, "after" | "range">
  private node: Node | undefined
  private subscription: Subscription | undefined
  private isReady = false
  private hasEntries = false
  private received: Array<Entry> = []
  private receivedAt = -1

  constructor(model: HistoryModel, range: KeyRange.KeyRange, after: number, request: Client["request"]) {
    this.model = model
    this.range = KeyRange.from(range)
    this.after = after
    this.request = request
  }

  connect(node: Node): void {
    this.subscription?.close()
    this.node = node
    this.isReady = true
    this.received = []
    const entries = this.request.entries === "First" && this.hasEntries ? "IfCompacted" : this.request.entries
    const request = { ...this.request, entries, after: this.after, range: this.range }
    this.subscription = node.watches.open(request, () => {
      this.isReady = true
    })
  }

  /** Reads an item, if the node has announced one or `isPolled`. Returns whether there may be more. */
  read(isPolled = false): boolean {
    if (!this.isReady && !isPolled) return false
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
        if (item.revision !== this.receivedAt) this.received = []
        this.receivedAt = item.revision
        this.received.push(...item.entries)
        if (!item.isLast) return
        assert.isAtLeast(item.revision, this.after)
        assert.deepStrictEqual(this.received, model.entriesAt(range, item.revision))
        this.received = []
        this.after = item.revision
        this.hasEntries = true
        this.counts.resets += 1
        return
      }
      case "Compacted":
        assert.strictEqual(this.request.entries, "None")
        assert.isAbove(item.oldest, this.after)
        assert.strictEqual(item.oldest, node!.watches.journal.oldest)
        // A client reads the range again, and continues after it.
        this.after = item.oldest
        this.counts.compacted += 1
        this.connect(node!)
    }
  }
}

const writeOf = (rng: Rng, revision: number, maxValueBytes: number): Write => {
  const count = rng.below(4) === 0 ? 1 + rng.below(5) : 1
  const value = () =>
    rng.below(4) === 0 ? undefined : new Uint8Array(rng.below(maxValueBytes)).fill(rng.below(256))
  return {
    revision,
    values: new Map(Array.from({ length: count }, () => [keys[rng.below(keys.length)]!, value()]))
  }
}

const run = (seed: number, historyBytes: number, maxValueBytes: number) => {
  const rng = makeRng(seed)
  const model = new HistoryModel()
  const nodes = Array.from({ length: 3 }, () => new Node(historyBytes))
  const anyNode = () => nodes[rng.below(nodes.length)]!
  const clients = (["None", "IfCompacted", "First"] as const).flatMap((entries) =>
    ranges.map((range, at) => new Client(model, range, 0, { entries, previous: at % 2 === 0 }))
  )
  for (const client of clients) client.connect(anyNode())
  let revision = 0
  for (let round = 0; round < scaled(2000, 500); round++) {
    revision += 1 + rng.below(3)
    model.write(writeOf(rng, revision, maxValueBytes))
    for (const node of nodes)
      while (node.applied < model.writes.length && rng.below(5) > 0) node.apply(model.writes[node.applied]!)
    const client = clients[rng.below(clients.length)]!
    // Some do not read for a long time.
    if (rng.below(3) === 0) while (client.read()) continue
    if (rng.below(10) === 0) client.read(true)
    if (rng.below(100) === 0) client.connect(anyNode())
    if (rng.below(10) === 0) {
      const node = anyNode()
      const { journal, store } = node.watches
      const past = rng.below(store.current.revision - journal.oldestState + 5)
      checkPast(model, node, client.range, store.current.revision + 2 - past)
    }
    const [one, other] = [anyNode(), anyNode()]
    if (rng.below(100) === 0 && one.applied > other.applied) other.restoreFrom(one)
  }
  for (const node of nodes) while (node.applied < model.writes.length) node.apply(model.writes[node.applied]!)
  for (const client of clients) {
    while (client.read()) continue
    assert.deepStrictEqual(model.between(client.range, client.after, revision), [])
    client.read(true)
    assert.strictEqual(client.after, nodes[0]!.store.current.revision)
  }
  return clients
}

/** Three nodes that apply each write at once. */
const cluster = (historyBytes: number) => {
  const model = new HistoryModel()
  const nodes = Array.from({ length: 3 }, () => new Node(historyBytes))
  const apply = (key: string, value: Uint8Array | undefined) => {
    const write = { revision: model.writes.length + 1, values: new Map([[key, value]]) }
    model.write(write)
    for (const node of nodes) node.apply(write)
  }
  return {
    ...{ model, nodes },
    write: (key: string, valueBytes: number) => apply(key, new Uint8Array(valueBytes).fill(1)),
    remove: (key: string) => apply(key, undefined)
  }
}

/** Compares what a node returns for a range at an older revision. */
const checkPast = (model: HistoryModel, { watches }: Node, range: KeyRange.Bounds, revision: number) => {
  const records = watches.recordsAt(range, revision)
  const { journal, store } = watches
  const isThere = revision >= journal.oldestState && revision <= store.current.revision
  assert.strictEqual(records instanceof Unreadable, !isThere)
  if (records instanceof Unreadable) return
  const expected = model.entriesAt(range, revision)
  const entriesOf = (keys: Iterable<string>): ReadonlyArray<Entry | undefined> =>
    Array.from(keys, (key) => records.get(key))
  assert.deepStrictEqual(entriesOf(records.keys.within(range)), expected)
  assert.deepStrictEqual(entriesOf(records.keys.withinReversed(range)), expected.toReversed())
  assert.strictEqual(records.keys.count(range), expected.length)
}

const total = (clients: ReadonlyArray<Client>, count: keyof Client["counts"]) =>
  clients.reduce((sum, { counts }) => sum + counts[count], 0)

describe("watches", () => {
  it.each(sample([0, 2000, 20_000, 1_000_000]))(
    "deliver all changes in order, with a history of %i bytes",
    (historyBytes) => {
      const clients = run(historyBytes + 1, historyBytes, 60)
      for (const count of ["progress", "resets"] as const) assert.isAbove(total(clients, count), 0, count)
      if (historyBytes > 0) assert.isAbove(total(clients, "changes"), 100)
    }
  )

  it("of a range without changes can continue at another node while others write", () => {
    const { nodes, write } = cluster(20_000)
    const model = new HistoryModel()
    const quiet = new Client(model, "quiet", 0, { entries: "None", previous: false })
    quiet.connect(nodes[0]!)
    for (let round = 0; round < 2000; round++) {
      write("busy", 50)
      while (quiet.read()) continue
      if (round % 497 === 0) quiet.connect(nodes[round % 3]!)
    }
    assert.isAbove(nodes[0]!.watches.journal.oldest, 1000)
    assert.strictEqual(quiet.counts.compacted, 0)
    assert.isBelow(quiet.counts.progress, 200, "most writes cause no progress notice")
  })

  it("that have received everything continue after their node has restored a snapshot", () => {
    const { nodes, write } = cluster(20_000)
    write("a", 10)
    const quiet = new Client(new HistoryModel(), "quiet", 1, { entries: "None", previous: false })
    quiet.connect(nodes[0]!)
    while (quiet.read()) continue
    for (let round = 0; round < 5; round++) write("a", 10)
    nodes[0]!.restoreFrom(nodes[1]!)
    assert.strictEqual(nodes[0]!.watches.journal.oldest, 6)
    while (quiet.read()) continue
    assert.strictEqual(quiet.counts.compacted, 0)
  })

  it("that are idle get the new entries when their node catches up from a snapshot", () => {
    const { model, nodes, write } = cluster(20_000)
    const lagging = new Node(20_000)
    const client = new Client(model, "a", 0, { entries: "IfCompacted", previous: false })
    client.connect(lagging)
    while (client.read()) continue
    for (let round = 0; round < 3; round++) write("a", 10)
    lagging.restoreFrom(nodes[0]!)
    while (client.read()) continue
    assert.deepStrictEqual([client.after, client.counts.resets], [3, 1])
  })

  it("that resume from before a compaction get all entries, and then the changes", () => {
    const { model, nodes, write } = cluster(20_000)
    for (let round = 0; round < 5; round++) write("a", 10)
    nodes[0]!.store.compactedRevision = 5
    const client = new Client(model, "a", 2, { entries: "IfCompacted", previous: false })
    client.connect(nodes[0]!)
    while (client.read()) continue
    write("a", 10)
    while (client.read()) continue
    assert.deepInclude(client.counts, { resets: 1, changes: 1 })
  })

  it("report a deletion that was compacted before they read it", () => {
    const { model, nodes, remove, write } = cluster(20_000)
    const slow = new Client(model, "a", 0, { entries: "None", previous: false })
    write("a", 10)
    slow.connect(nodes[0]!)
    while (slow.read()) continue
    remove("a")
    while (nodes[0]!.watches.journal.oldest < 2) write("b", 100)
    while (slow.read()) continue
    assert.strictEqual(slow.counts.compacted, 1)
  })

  it("begin with the entries of a revision that the node has yet to apply", () => {
    const { model, nodes, write } = cluster(20_000)
    const late = new Client(model, "a", 3, { entries: "First", previous: false })
    for (let round = 0; round < 2; round++) write("a", 10)
    late.connect(nodes[0]!)
    assert.isFalse(late.read())
    write("b", 10)
    while (late.read()) continue
    assert.deepStrictEqual([late.after, late.counts.resets], [3, 1])
  })

  it("begin with the entries at one revision, also if the range is large and changes meanwhile", () => {
    const { model, nodes, write } = cluster(10_000_000)
    for (let at = 0; at < 100; at++) write(`large/${at}`, 5000)
    const client = new Client(model, { prefix: "large/" }, 0, { entries: "First", previous: false })
    client.connect(nodes[0]!)
    let items = 0
    for (; client.counts.resets === 0; items++) {
      assert.isTrue(client.read())
      write("large/99", 100)
    }
    assert.isAbove(items, 5)
    while (client.read()) continue
    assert.strictEqual(client.counts.changes, items)
  })

  it("list a range anew if the client does not read while many changes are dropped", () => {
    const { model, nodes, write } = cluster(20_000)
    for (let at = 0; at < 100; at++) write(`large/${at}`, 2000)
    const client = new Client(model, { prefix: "large/" }, 0, { entries: "First", previous: false })
    client.connect(nodes[0]!)
    client.read()
    for (let round = 0; round < 1000; round++) write("b", 50)
    while (client.read()) continue
    assert.deepStrictEqual([client.after, client.counts.resets], [1100, 1])
  })
})
