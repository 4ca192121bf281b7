import type { Frame, Note } from "../../src/internal/Contract.ts"
import { assert, describe, it } from "vitest"
import * as Frames from "../../page/frames.ts"
import * as Squares from "../../page/squares.ts"
import * as moments from "../support/moments.ts"

const [first] = moments.frames
const last = moments.frames.at(-1)!

/** The first frame with other numbers. */
const frameOf = (atMillis: number, commit: number, writes: ReadonlyArray<number> = []): Frame => ({
  ...first!,
  atMillis,
  writes,
  nodes: [{ ...first!.nodes[0]!, commit, last: commit }]
})

describe("the frames that a page keeps", () => {
  it("are those of two minutes, at most two in a second", () => {
    let kept: ReadonlyArray<Frame> = []
    for (let atMillis = 0; atMillis <= 300_000; atMillis += 100)
      kept = Frames.framesToKeep(kept, frameOf(atMillis, 0))
    assert.deepStrictEqual([kept[0]?.atMillis, kept.at(-1)?.atMillis, kept.length], [180_000, 300_000, 241])
  })

  it("begin anew before those of a server whose clock is ahead", () => {
    const kept = [frameOf(0, 0), frameOf(60_000, 0), frameOf(61_000, 0)]
    const frame = frameOf(30_000, 0)
    assert.deepStrictEqual(Frames.framesToKeep(kept, frame), [frameOf(0, 0), frame])
  })

  it("tell when an entry was committed, unless it is older", () => {
    const frames = [frameOf(0, 10), frameOf(500, 20), frameOf(1_000, 30)]
    assert.deepStrictEqual(
      [10, 11, 20, 21, 31].map((index) => Frames.committedMillis(frames, index)),
      [undefined, 500, 500, 1_000, 1_000]
    )
  })
})

it("no writes are counted from before the first report of a node", () => {
  assert.strictEqual(Frames.writesPerSecond(frameOf(0, 0), frameOf(1_000, 4_789)), 0)
  assert.strictEqual(Frames.writesPerSecond(frameOf(0, 4_789), frameOf(1_000, 4_791)), 2)
})

describe("the duration of writes", () => {
  const bounds = [1, 2, 4]
  const duration = (before: ReadonlyArray<number>, after: ReadonlyArray<number>, part: number) =>
    Frames.latencyQuantileMillis(frameOf(0, 0, before), frameOf(500, 0, after), bounds, part)

  it("is estimated within a bucket, from the writes between two frames", () => {
    assert.strictEqual(duration([5, 0, 0, 0], [55, 50, 0, 0], 0.5), 1)
    assert.strictEqual(duration([5, 0, 0, 0], [55, 50, 0, 0], 0.75), 1.5)
    assert.strictEqual(duration([0, 0, 0, 0], [0, 0, 0, 7], 0.99), 4)
  })

  it("is unknown without writes, and after the server has started again", () => {
    assert.isNull(duration([5, 0, 0, 0], [5, 0, 0, 0], 0.5))
    assert.isNull(duration([5, 0, 0, 0], [1, 9, 0, 0], 0.5))
  })
})

describe("the leaders", () => {
  const termsOf = (notes: ReadonlyArray<Note>, frames: ReadonlyArray<Frame>) =>
    Frames.reignsOf(notes, frames).map(({ fromMillis, node, term, toMillis }) => [
      `${node} ${term}`,
      fromMillis - moments.startMillis,
      toMillis - moments.startMillis
    ])

  it("have led from their election to the end of their leadership", () => {
    assert.deepStrictEqual(termsOf(moments.notes, moments.frames), [
      ["n1 5", -60_000, 43_000],
      ["n4 6", 43_000, 120_002],
      ["n2 7", 120_043, 132_000]
    ])
  })

  it("are known without a note of their election", () => {
    assert.deepStrictEqual(termsOf([], [first!, moments.frames[20]!]), [["n1 5", 0, 10_000]])
  })

  it("are known from a node that follows them, although they send no report here", () => {
    const frames = [first!, moments.frames[20]!].map((frame) => ({
      ...frame,
      nodes: frame.nodes.map((node) => (node.id === "n1" ? { ...node, state: "unknown" as const } : node))
    }))
    assert.deepStrictEqual(termsOf([], frames), [["n1 5", 0, 10_000]])
  })
})

describe("the squares of a log", () => {
  const nodes = last.nodes
  const [, leader, , dead] = nodes

  it("have about as many entries as are written in a second", () => {
    assert.strictEqual(Squares.extentOf(nodes, 8_400, 1).size, 10_000)
    assert.strictEqual(Squares.extentOf(nodes, 2_500, 10_000).size, 10_000)
    assert.strictEqual(Squares.extentOf(nodes, 0, 10_000).size, 1)
  })

  it("show the terms, and where the log of a dead node ends", () => {
    const extent = Squares.extentOf(nodes, 8_400, 10_000)
    const termsOf = (node: Frame["nodes"][number]) =>
      Squares.squaresOf(node, extent)
        .map(({ part, term }) => (part === 0 ? "-" : term))
        .join("")
    assert.match(termsOf(leader!), /^6+7+$/)
    assert.match(termsOf(dead!), /^6+-+$/)
  })

  it("fill up with entries, and then with those that are committed", () => {
    const node = {
      ...leader!,
      last: 3,
      commit: 2,
      terms: [
        [1, 1],
        [2, 3]
      ] as const
    }
    const [one, two, three, four] = Squares.squaresOf(node, { first: 0, size: 1 })
    assert.deepStrictEqual(
      [one, two],
      [
        { term: 1, part: 1, committed: 1 },
        { term: 1, part: 1, committed: 1 }
      ]
    )
    assert.deepStrictEqual(three, { term: 2, part: 1, committed: 0 })
    assert.strictEqual(four?.part, 0)
    assert.deepStrictEqual(Squares.squaresOf(node, { first: 0, size: 4 })[0], {
      term: 1,
      part: 0.75,
      committed: 0.5
    })
  })
})
