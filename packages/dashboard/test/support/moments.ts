/**
 * Made-up events of the dashboard's server, as input for tests of the page (see `Contract.ts`). The _hello_
 * describes the server and the members, a _note_ records something that has happened, and a _frame_ is the
 * state of all nodes at one moment.
 *
 * They show 132 seconds in the life of a cluster of five nodes, under a steady load of writes:
 *
 * - At the start, n1 leads in term 5.
 * - After 43 seconds, it transfers the leadership to n4, which begins term 6.
 * - After 120 seconds, n4 is killed and stays down. n2 is elected in term 7.
 *
 * n5 lags behind the others all the time.
 */
import type { Frame, Hello, Note } from "../../src/internal/Contract.ts"

/** The time of the first frame. */
export const startMillis = 1_700_000_000_000
const frameIntervalMillis = 500
const endMillis = startMillis + 132_000
const transferredMillis = startMillis + 43_000
const killedMillis = startMillis + 120_000

const ids = ["n1", "n2", "n3", "n4", "n5"] as const
type Id = (typeof ids)[number]

/** The upper bounds of the buckets in the histogram of write latencies, from 0.25 ms to about 2 seconds. */
const writeBoundsMillis = Array.from({ length: 14 }, (_, bucket) => 0.25 * 2 ** bucket)

export const hello: Hello = {
  clusterName: "shop",
  machine: "effect-raft/kv/KvMachine",
  clusterId: "5e",
  servedBy: null,
  hasFaults: true,
  group: null,
  hasWorkflows: false,
  isReadOnly: false,
  role: null,
  members: ids.map((id, index) => ({ id, url: `http://127.0.0.1:${7101 + index}/`, membership: "voter" })),
  writeBoundsMillis
}

export const notes: ReadonlyArray<Note> = [
  { _tag: "Elected", atMillis: startMillis - 60_000, node: "n1", term: 5, withoutLeaderMillis: 0 },
  { _tag: "Elected", atMillis: transferredMillis, node: "n4", term: 6, withoutLeaderMillis: 0 },
  { _tag: "Fault", atMillis: killedMillis, fault: { _tag: "Kill", node: "n4" } },
  { _tag: "Down", atMillis: killedMillis + 2, node: "n4" },
  { _tag: "Elected", atMillis: killedMillis + 43, node: "n2", term: 7, withoutLeaderMillis: 41 }
]

/** A number from 0 to 1 that looks random, but depends only on `seed`. The factors have no meaning. */
const noise = (seed: number): number => {
  const value = Math.sin(seed * 12.9898) * 43_758.5453
  return value - Math.floor(value)
}

// --- The load ---

const averageWritesPerFrame = 4_200

const isFirstFrameAfterCrash = (atMillis: number): boolean => atMillis === killedMillis + frameIntervalMillis

/**
 * The number of writes since the previous frame. It varies so that the plots look real, and dips at the
 * crash.
 */
const countWrites = (atMillis: number): number => {
  const slowWave = 250 * Math.sin(atMillis / 9_000)
  const jitter = 450 * (noise(atMillis / frameIntervalMillis) - 0.5)
  const count = averageWritesPerFrame + slowWave + jitter
  return Math.round(isFirstFrameAfterCrash(atMillis) ? 0.4 * count : count)
}

/** The share of the writes in each bucket of the histogram. Most take about a millisecond. */
const usualShares = [0.01, 0.12, 0.62, 0.22, 0.025, 0.005]
/** The same just after the crash, when some writes have had to wait for the election. */
const sharesAfterCrash = [0.01, 0.1, 0.6, 0.22, 0.02, 0.01, 0, 0.01, 0.03]

/** How many writes since the previous frame fall into this bucket: its share, give or take a tenth. */
const countWritesInBucket = (atMillis: number, bucket: number): number => {
  const shares = isFirstFrameAfterCrash(atMillis) ? sharesAfterCrash : usualShares
  const variation = 0.9 + 0.2 * noise(atMillis + bucket)
  return Math.round(countWrites(atMillis) * (shares[bucket] ?? 0) * variation)
}

// --- The nodes ---

/** The last index of the log at `startMillis`. */
const initialIndex = 40_000
/** How many entries n5 is behind the other nodes. */
const n5LagEntries = 3_120

/** Roughly the last index of the log at this time, going by the average load. */
const estimateIndexAt = (atMillis: number): number =>
  initialIndex + Math.round((averageWritesPerFrame / frameIntervalMillis) * (atMillis - startMillis))

const leadershipAt = (atMillis: number): { readonly leader: Id; readonly term: number } => {
  if (atMillis > killedMillis) return { leader: "n2", term: 7 }
  if (atMillis > transferredMillis) return { leader: "n4", term: 6 }
  return { leader: "n1", term: 5 }
}

/** The state of one node in a frame. `leaderLastIndex` is the end of the leader's log. */
const nodeAt = (id: Id, atMillis: number, leaderLastIndex: number): Frame["nodes"][number] => {
  const isDown = id === "n4" && atMillis > killedMillis
  // A node that is down is shown as it was in its last report, so n4 still claims to lead.
  const { leader, term } = leadershipAt(isDown ? killedMillis : atMillis)
  const lag = id === "n5" ? n5LagEntries : 0
  const lastIndex = isDown ? estimateIndexAt(killedMillis) : leaderLastIndex - lag
  return {
    id,
    state: isDown ? "down" : "up",
    role: id === leader ? "Leader" : "Follower",
    term,
    leader,
    commit: lastIndex - 200,
    applied: lastIndex - 210,
    durable: lastIndex,
    last: lastIndex,
    base: 0,
    // Each term, with the index of its first entry.
    terms: [
      [5, 1],
      [6, estimateIndexAt(transferredMillis)],
      ...(term === 7 ? [[7, estimateIndexAt(killedMillis) + 1] as const] : [])
    ]
  }
}

// --- The links ---

/** The connections between all nodes, once in each direction. */
const links = ids.flatMap((from) => ids.filter((to) => to !== from).map((to) => [from, to] as const))

/**
 * How many messages have passed on a link, by tag. They are counted only after the crash, from when n2
 * exchanges one message per millisecond with each node that is up.
 */
const countMessages = (from: Id, to: Id, atMillis: number): Record<string, number> => {
  if (atMillis <= killedMillis || from === "n4" || to === "n4") return {}
  const count = atMillis - killedMillis
  if (from === "n2") return { AppendEntries: count }
  return to === "n2" ? { AppendEntriesAccepted: count } : {}
}

// --- The frames ---

const makeFrames = (): ReadonlyArray<Frame> => {
  const made: Array<Frame> = []
  /** The histogram of all writes so far. */
  let writes = writeBoundsMillis.map(() => 0)
  let leaderLastIndex = initialIndex
  for (let atMillis = startMillis; atMillis <= endMillis; atMillis += frameIntervalMillis) {
    writes = writes.map((total, bucket) => total + countWritesInBucket(atMillis, bucket))
    leaderLastIndex += countWrites(atMillis)
    made.push({
      atMillis,
      nodes: ids.map((id) => nodeAt(id, atMillis, leaderLastIndex)),
      keys: 128_204,
      writes,
      links: links.map(([from, to]) => ({ link: [from, to], passed: countMessages(from, to, atMillis) })),
      cut: []
    })
  }
  return made
}

/** One frame for each half second, oldest first. */
export const frames = makeFrames()
