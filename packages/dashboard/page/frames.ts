/**
 * Pure functions that derive what the dashboard shows from its frames: the rate and latency of writes, and
 * which node led when.
 *
 * A _frame_ is the state of the cluster at one moment, as the page's server sends it (see `Contract.ts`).
 * `state.ts` keeps those of the last two minutes, oldest first. The counts in a frame are running totals
 * since the server started to watch the cluster, so every rate and latency comes from the difference between
 * two frames. A _note_ is the server's record of an event, such as an election. All times are by the server's
 * clock.
 */
import type { Frame, NodeFrame, Note } from "@effect-raft/dashboard/internal/Contract"

/** How far back the page keeps and plots frames. */
export const windowMillis = 120_000
/** The shortest time between two frames that are kept. The server sends up to five in a second. */
const minSpacingMillis = 500

/**
 * Returns the frames to keep after `frame` has arrived. It is left out if it follows the last one too
 * closely. Otherwise it is added, and the frames that have left the window are dropped.
 */
export const framesToKeep = (kept: ReadonlyArray<Frame>, frame: Frame): ReadonlyArray<Frame> => {
  // After a reconnection, a server whose clock is behind may answer. Frames that lie in its future are
  // dropped, so that the list stays in order.
  const frames = kept.filter(({ atMillis }) => atMillis <= frame.atMillis)
  const last = frames.at(-1)
  if (last !== undefined && frame.atMillis < last.atMillis + minSpacingMillis) return frames
  // One frame from before the window is kept, because the first frame in the window is compared with it.
  const lastBeforeWindow = frames.findLastIndex(({ atMillis }) => atMillis <= frame.atMillis - windowMillis)
  return [...frames.slice(Math.max(0, lastBeforeWindow)), frame]
}

export const isUp = ({ state }: NodeFrame): boolean => state === "up"

/** The highest commit index that any node has reported; 0 before the first report. */
export const commitOf = ({ nodes }: Frame): number => Math.max(0, ...nodes.map(({ commit }) => commit))

/**
 * The newest of `frames` that is at least `millis` older than `frame`. If none is that old, the oldest one.
 */
export const frameBefore = (frames: ReadonlyArray<Frame>, frame: Frame, millis: number): Frame | undefined =>
  frames.findLast(({ atMillis }) => atMillis <= frame.atMillis - millis) ?? frames[0]

/** The rate at which log entries were committed between two frames. */
export const writesPerSecond = (from: Frame, to: Frame): number => {
  const millis = to.atMillis - from.atMillis
  // The commit index is 0 until a node has reported. Counting from there would make the whole log look as if
  // it had just been written.
  if (millis <= 0 || commitOf(from) === 0) return 0
  return Math.max(0, ((commitOf(to) - commitOf(from)) * 1000) / millis)
}

/**
 * Estimates a quantile of the commit latency of the writes between two frames, such as the median for 0.5.
 * Returns `null` if there were no writes, or if the two frames can't be compared.
 *
 * A frame's `writes` is a histogram. `bounds` has the upper bound of each bucket in milliseconds, except for
 * the last bucket, which has none. The estimate assumes that the writes are spread evenly within a bucket. If
 * the quantile is in the last bucket, the result is the highest bound.
 */
export const latencyQuantileMillis = (
  from: Frame,
  to: Frame,
  bounds: ReadonlyArray<number>,
  quantile: number
): number | null => {
  const counts = to.writes.map((count, bucket) => count - (from.writes[bucket] ?? 0))
  // A negative count means that the server has restarted between the frames, and counts from 0 again.
  if (counts.some((count) => count < 0)) return null
  const total = counts.reduce((sum, count) => sum + count, 0)
  // The rank of the wanted write, counted from the start of `bucket`.
  let rank = quantile * total
  if (rank === 0) return null
  let bucket = 0
  while (rank > counts[bucket]!) {
    rank -= counts[bucket]!
    bucket += 1
  }
  const low = bounds[bucket - 1] ?? 0
  const high = bounds[bucket] ?? low
  return low + ((high - low) * rank) / counts[bucket]!
}

/**
 * Estimates when the entry at `logIndex` was committed, as the time of the first frame that shows it as
 * committed. Returns `undefined` if even the oldest frame does, because the entry could then be of any age.
 */
export const committedMillis = (frames: ReadonlyArray<Frame>, logIndex: number): number | undefined => {
  const frameIndex = frames.findIndex((frame) => commitOf(frame) >= logIndex)
  if (frameIndex === 0) return undefined
  // A read of the key-value store can return an entry that no frame shows yet. It must be very recent.
  if (frameIndex === -1) return frames.at(-1)?.atMillis
  return frames[frameIndex]!.atMillis
}

/** The period during which one node was the leader of one term. */
export interface Reign {
  readonly node: string
  readonly term: number
  readonly fromMillis: number
  readonly toMillis: number
}

/**
 * The reigns that reach into the last two minutes, oldest first. Between them are gaps for the times without
 * a leader. `frames` must not be empty, and its last frame counts as the present.
 */
export const reignsOf = (notes: ReadonlyArray<Note>, frames: ReadonlyArray<Frame>): ReadonlyArray<Reign> => {
  const nowMillis = frames.at(-1)!.atMillis
  const framesWithLeader = frames.filter((frame) => knownLeaderOf(frame) !== undefined)
  const lastLedMillis = (beforeTerm = Infinity) =>
    framesWithLeader.findLast((frame) => knownLeaderOf(frame)!.term < beforeTerm)?.atMillis ?? 0
  const elections = notes.filter((note) => note._tag === "Elected")
  const reigns = elections.map(({ atMillis, node, term }, index): Reign => {
    // No note records the end of a reign, but the next election may say how long there was no leader before
    // it. Otherwise the reign is known to have lasted only until the last frame that shows it.
    const next = elections[index + 1]
    const isEndNoted = next !== undefined && next.isGapUnknown !== true
    const toMillis = isEndNoted ? next.atMillis - next.withoutLeaderMillis : lastLedMillis(next?.term)
    return { node, term, fromMillis: atMillis, toMillis }
  })
  // If the server began to watch after the last election, it may have no note of it. The frames still show
  // who leads.
  const firstLed = framesWithLeader[0]
  if (reigns.length === 0 && firstLed !== undefined) {
    const { id, term } = knownLeaderOf(firstLed)!
    reigns.push({ node: id, term, fromMillis: firstLed.atMillis, toMillis: lastLedMillis() })
  }
  // Drop the reigns that are empty, or that ended before the window.
  return reigns.filter(
    ({ fromMillis, toMillis }) => toMillis > Math.max(fromMillis, nowMillis - windowMillis)
  )
}

const withHighestTerm = (nodes: ReadonlyArray<NodeFrame>): NodeFrame | undefined =>
  nodes.reduce<NodeFrame | undefined>(
    (highest, node) => (highest === undefined || node.term > highest.term ? node : highest),
    undefined
  )

/**
 * The running node that reports itself as the leader. During a partition, a deposed leader may do so too. It
 * can commit nothing, so the one with the highest term is chosen.
 */
export const leaderOf = ({ nodes }: Frame): NodeFrame | undefined =>
  withHighestTerm(nodes.filter((node) => isUp(node) && node.role === "Leader"))

/**
 * Like {@link leaderOf}, but also finds a leader that sends no reports to the server, for example because the
 * server can't reach its HTTP address. Such a leader is known from a running node that follows it.
 */
export const knownLeaderOf = (frame: Frame): { readonly id: string; readonly term: number } | undefined => {
  const sendsNoReport = (id: string | null) =>
    frame.nodes.some((node) => node.id === id && node.state === "unknown")
  const witness = withHighestTerm(frame.nodes.filter((node) => isUp(node) && sendsNoReport(node.leader)))
  const reportingLeader = leaderOf(frame)
  if (witness === undefined) return reportingLeader
  if (reportingLeader !== undefined && reportingLeader.term >= witness.term) return reportingLeader
  return { id: witness.leader!, term: witness.term }
}

/** Whether `cut`, a list of one-way links, contains the link between two nodes in either direction. */
export const isCut = (cut: Frame["cut"], one: string, other: string): boolean =>
  cut.some(([from, to]) => (from === one && to === other) || (from === other && to === one))
