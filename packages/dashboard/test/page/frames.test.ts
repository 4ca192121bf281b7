/**
 * Tests the pure functions with which the dashboard's page turns _frames_ into its figures and charts
 * (`frames.ts` and `squares.ts`). A frame is the state of all nodes at one moment, and a _note_ records an
 * event such as an election.
 *
 * `moments` is a sample of both, with a frame every 500 ms. It shows five nodes that commit about 8,400
 * writes per second, for 132 seconds:
 *
 * - n1 was elected in term 5, a minute before the first frame.
 * - At 43 s, it hands over to n4, in term 6.
 * - At 120 s, n4 is killed. n2 is elected in term 7 at 120.043 s, after 41 ms without a leader.
 */
import type { Frame, Note } from "../../src/internal/Contract.ts"
import { assert, describe, it } from "vitest"
import * as Frames from "../../page/frames.ts"
import * as Squares from "../../page/squares.ts"
import * as moments from "../support/moments.ts"

const firstFrame = moments.frames[0]!
const frameAfterTenSeconds = moments.frames[20]!
const lastFrame = moments.frames.at(-1)!

/** A frame with a single node, whose log ends at `commit`. `writes` is the histogram of commit latencies. */
const frameAt = (
  atMillis: number,
  { commit = 0, writes = [] }: { readonly commit?: number; readonly writes?: ReadonlyArray<number> } = {}
): Frame => ({
  ...firstFrame,
  atMillis,
  writes,
  nodes: [{ ...firstFrame.nodes[0]!, commit, last: commit }]
})

describe("the frames that a page keeps", () => {
  it("are those of the last two minutes, and at most two per second", () => {
    // Ten frames per second arrive for five minutes.
    let kept: ReadonlyArray<Frame> = []
    for (let atMillis = 0; atMillis <= 300_000; atMillis += 100)
      kept = Frames.framesToKeep(kept, frameAt(atMillis))
    assert.strictEqual(kept[0]?.atMillis, 180_000)
    assert.strictEqual(kept.at(-1)?.atMillis, 300_000)
    // Two for each of the 120 seconds, and the one at the very beginning.
    assert.lengthOf(kept, 241)
  })

  it("lose those that lie in the future when a server with an earlier clock sends a frame", () => {
    const kept = [frameAt(0), frameAt(60_000), frameAt(61_000)]
    const arriving = frameAt(30_000)
    assert.deepStrictEqual(Frames.framesToKeep(kept, arriving), [frameAt(0), arriving])
  })
})

it("an entry's commit time is that of the first frame that shows it, or unknown if even the oldest does", () => {
  const frames = [frameAt(0, { commit: 10 }), frameAt(500, { commit: 20 }), frameAt(1_000, { commit: 30 })]
  assert.isUndefined(Frames.committedMillis(frames, 10))
  assert.strictEqual(Frames.committedMillis(frames, 11), 500)
  assert.strictEqual(Frames.committedMillis(frames, 20), 500)
  assert.strictEqual(Frames.committedMillis(frames, 21), 1_000)
  // An entry that no frame shows yet gets the time of the newest frame.
  assert.strictEqual(Frames.committedMillis(frames, 31), 1_000)
})

it("the write rate is the growth of the commit index, but 0 if no node had reported in the earlier frame", () => {
  const rate = (commitBefore: number, commitASecondLater: number) =>
    Frames.writesPerSecond(
      frameAt(0, { commit: commitBefore }),
      frameAt(1_000, { commit: commitASecondLater })
    )
  // The commit index is 0 until a node has reported.
  assert.strictEqual(rate(0, 4_789), 0)
  assert.strictEqual(rate(4_789, 4_791), 2)
})

describe("a quantile of the commit latency", () => {
  /** The four buckets of the histogram are up to 1 ms, up to 2 ms, up to 4 ms, and above that. */
  const boundsMillis = [1, 2, 4]
  /** `before` and `after` are the running totals of the buckets in two frames. */
  const quantileMillis = (before: ReadonlyArray<number>, after: ReadonlyArray<number>, quantile: number) =>
    Frames.latencyQuantileMillis(
      frameAt(0, { writes: before }),
      frameAt(500, { writes: after }),
      boundsMillis,
      quantile
    )

  it("is interpolated within its bucket, from the writes between two frames", () => {
    // Between these frames, 50 writes took up to 1 ms, and another 50 took between 1 and 2 ms.
    assert.strictEqual(quantileMillis([5, 0, 0, 0], [55, 50, 0, 0], 0.5), 1)
    assert.strictEqual(quantileMillis([5, 0, 0, 0], [55, 50, 0, 0], 0.75), 1.5)
  })

  it("is the highest bound if it lies in the last bucket, which has no bound of its own", () => {
    assert.strictEqual(quantileMillis([0, 0, 0, 0], [0, 0, 0, 7], 0.99), 4)
  })

  it("is unknown without writes, and if a total has fallen because the server has restarted", () => {
    assert.isNull(quantileMillis([5, 0, 0, 0], [5, 0, 0, 0], 0.5))
    assert.isNull(quantileMillis([5, 0, 0, 0], [1, 9, 0, 0], 0.5))
  })
})

describe("the period in which a node was the leader", () => {
  /** These periods, with their times in milliseconds since the sample's first frame. */
  const reignsOf = (notes: ReadonlyArray<Note>, frames: ReadonlyArray<Frame>) =>
    Frames.reignsOf(notes, frames).map(({ fromMillis, node, term, toMillis }) => ({
      node,
      term,
      from: fromMillis - moments.startMillis,
      to: toMillis - moments.startMillis
    }))

  it("lasts from its election until the cluster is without a leader, or until the last frame", () => {
    assert.deepStrictEqual(reignsOf(moments.notes, moments.frames), [
      { node: "n1", term: 5, from: -60_000, to: 43_000 },
      { node: "n4", term: 6, from: 43_000, to: 120_002 },
      { node: "n2", term: 7, from: 120_043, to: 132_000 }
    ])
  })

  it("ends with the last frame that shows it, if the next leader does not know how long there was none", () => {
    const afterRestart: Note = {
      _tag: "Elected",
      atMillis: moments.startMillis + 48_000,
      node: "n2",
      term: 7,
      withoutLeaderMillis: 1_000,
      isGapUnknown: true
    }
    const nextLed = { ...lastFrame, atMillis: afterRestart.atMillis }
    const [first] = reignsOf([moments.notes[0]!, afterRestart], [firstFrame, frameAfterTenSeconds, nextLed])
    assert.deepStrictEqual(first, { node: "n1", term: 5, from: -60_000, to: 10_000 })
  })

  it("is taken from the frames if there is no note of the election", () => {
    const frames = [firstFrame, frameAfterTenSeconds]
    assert.deepStrictEqual(reignsOf([], frames), [{ node: "n1", term: 5, from: 0, to: 10_000 }])
  })

  it("is taken from the followers if the server gets no reports from the leader itself", () => {
    const frames = [firstFrame, frameAfterTenSeconds].map((frame) => ({
      ...frame,
      nodes: frame.nodes.map((node) => (node.id === "n1" ? { ...node, state: "unknown" as const } : node))
    }))
    assert.deepStrictEqual(reignsOf([], frames), [{ node: "n1", term: 5, from: 0, to: 10_000 }])
  })
})

// The page draws the end of each node's log as a row of squares. Each square stands for `size` entries, and
// the row begins after the index `first`. A square's `part` is the fraction of its entries that the node has.
describe("the squares of a log", () => {
  const { nodes } = lastFrame
  const leader = nodes.find(({ id }) => id === "n2")!
  const killedNode = nodes.find(({ id }) => id === "n4")!
  const sampleWritesPerSecond = 8_400

  it("each stand for about a second of writes, but keep their size until the rate is far from it", () => {
    const sizeFor = (writesPerSecond: number, previousSize: number) =>
      Squares.extentOf(nodes, writesPerSecond, previousSize).size
    assert.strictEqual(sizeFor(sampleWritesPerSecond, 1), 10_000)
    // The nearest power of ten would be 1,000.
    assert.strictEqual(sizeFor(2_500, 10_000), 10_000)
    assert.strictEqual(sizeFor(0, 10_000), 1)
  })

  it("show the terms of their entries, and are empty after the end of a dead node's log", () => {
    const extent = Squares.extentOf(nodes, sampleWritesPerSecond, 10_000)
    /** One character for each square: its term, or "-" if it is empty. */
    const drawRow = (node: Frame["nodes"][number]) =>
      Squares.squaresOf(node, extent)
        .map(({ part, term }) => (part === 0 ? "-" : term))
        .join("")
    assert.match(drawRow(leader), /^6+7+$/)
    assert.match(drawRow(killedNode), /^6+-+$/)
  })

  it("show which fraction of their entries the node has, and which fraction is committed", () => {
    // Entries 1 and 2 are of term 1, and committed. Entry 3 is of term 2, and not committed. `terms` has
    // pairs of a term and the index of its first entry.
    const node = {
      ...leader,
      last: 3,
      commit: 2,
      terms: [
        [1, 1],
        [2, 3]
      ] as const
    }

    const singleEntries = Squares.squaresOf(node, { first: 0, size: 1 })
    assert.deepStrictEqual(singleEntries.slice(0, 3), [
      { term: 1, part: 1, committed: 1 },
      { term: 1, part: 1, committed: 1 },
      { term: 2, part: 1, committed: 0 }
    ])
    assert.strictEqual(singleEntries[3]?.part, 0)

    // A square for several entries has the term of most of them.
    const [fourEntries] = Squares.squaresOf(node, { first: 0, size: 4 })
    assert.deepStrictEqual(fourEntries, { term: 1, part: 0.75, committed: 0.5 })
  })
})
