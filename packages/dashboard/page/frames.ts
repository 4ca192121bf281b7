/**
 * What the frames of the last two minutes show: writes, durations, and the nodes that led. Numbers of events
 * are counted since the server started to watch, so all of them are differences between two frames.
 */
import type { Frame, Note } from "@effect-raft/dashboard/internal/Contract"

export const windowMillis = 120_000
/** Of frames that follow each other faster, not all are kept. */
const stepMillis = 500

/**
 * Adds a frame, and drops those that are too old, or later: another server answers now, with another clock.
 */
export const keep = (kept: ReadonlyArray<Frame>, frame: Frame): ReadonlyArray<Frame> => {
  const frames = kept.filter(({ atMillis }) => atMillis <= frame.atMillis)
  const last = frames.at(-1)
  if (last !== undefined && frame.atMillis < last.atMillis + stepMillis) return frames
  // One frame before the window remains, for the difference to the first one in it.
  const first = frames.findLastIndex(({ atMillis }) => atMillis <= frame.atMillis - windowMillis)
  return [...frames.slice(Math.max(0, first)), frame]
}

/** The index of the last entry that is known to be committed. */
export const commitOf = ({ nodes }: Frame): number => Math.max(0, ...nodes.map(({ commit }) => commit))

/** The latest of these frames that is at least this much older than `frame`, or else the first one. */
export const before = (frames: ReadonlyArray<Frame>, frame: Frame, millis: number): Frame | undefined =>
  frames.findLast(({ atMillis }) => atMillis <= frame.atMillis - millis) ?? frames[0]

export const writesPerSecond = (from: Frame, to: Frame): number => {
  const millis = to.atMillis - from.atMillis
  // Before the first report of a node, the server knows no entry.
  return millis <= 0 || commitOf(from) === 0
    ? 0
    : Math.max(0, ((commitOf(to) - commitOf(from)) * 1000) / millis)
}

/**
 * The duration that a part of the writes between two frames did not exceed, estimated within the bounds of
 * the histogram. `null` if there was no write.
 */
export const durationMillis = (
  from: Frame,
  to: Frame,
  bounds: ReadonlyArray<number>,
  part: number
): number | null => {
  const counts = to.writes.map((count, at) => count - (from.writes[at] ?? 0))
  // After a restart the server counts from 0 again.
  if (counts.some((count) => count < 0)) return null
  let left = part * counts.reduce((sum, count) => sum + count, 0)
  if (left === 0) return null
  const at = counts.findIndex((count) => {
    if (count >= left) return true
    left -= count
    return false
  })
  const low = bounds[at - 1] ?? 0
  const high = bounds[at] ?? low
  return low + ((high - low) * left) / counts[at]!
}

/** When an entry was committed; `undefined` if that was before these frames. */
export const committedMillis = (frames: ReadonlyArray<Frame>, index: number): number | undefined => {
  const at = frames.findIndex((frame) => commitOf(frame) >= index)
  // The store can be ahead of the frames.
  return at === 0 ? undefined : frames.at(at)?.atMillis
}

/** The time in which a node led a term. */
export interface Reign {
  readonly node: string
  readonly term: number
  readonly fromMillis: number
  readonly toMillis: number
}

/**
 * The leaders of the last two minutes, with gaps in which there was none. `frames` are not empty, and the
 * last one is the newest.
 */
export const reignsOf = (notes: ReadonlyArray<Note>, frames: ReadonlyArray<Frame>): ReadonlyArray<Reign> => {
  const nowMillis = frames.at(-1)!.atMillis
  const led = frames.filter((frame) => knownLeaderOf(frame) !== undefined)
  const endMillis = led.at(-1)?.atMillis ?? 0
  const elections = notes.filter((note) => note._tag === "Elected")
  const reigns = elections.map(({ atMillis, node, term }, at): Reign => {
    const next = elections[at + 1]
    const toMillis = next === undefined ? endMillis : next.atMillis - next.withoutLeaderMillis
    return { node, term, fromMillis: atMillis, toMillis }
  })
  // The server may have begun to watch after the election.
  const first = led[0] === undefined ? undefined : knownLeaderOf(led[0])
  if (reigns.length === 0 && first !== undefined)
    reigns.push({ node: first.id, term: first.term, fromMillis: led[0]!.atMillis, toMillis: endMillis })
  return reigns.filter(
    ({ fromMillis, toMillis }) => toMillis > Math.max(fromMillis, nowMillis - windowMillis)
  )
}

const newestOf = (nodes: Frame["nodes"]): Frame["nodes"][number] | undefined =>
  nodes.reduce<Frame["nodes"][number] | undefined>(
    (newest, node) => (newest === undefined || node.term > newest.term ? node : newest),
    undefined
  )

/**
 * The leader of the newest term. During a partition there can also be an older one, which can commit nothing.
 */
export const leaderOf = ({ nodes }: Frame): Frame["nodes"][number] | undefined =>
  newestOf(nodes.filter(({ role, state }) => state === "up" && role === "Leader"))

/** As {@link leaderOf}, but also a leader that sends no report here, if a node that does follows it. */
export const knownLeaderOf = (frame: Frame): { readonly id: string; readonly term: number } | undefined => {
  const isSilent = (id: string | null) =>
    frame.nodes.some((node) => node.id === id && node.state === "unknown")
  const follower = newestOf(frame.nodes.filter(({ leader, state }) => state === "up" && isSilent(leader)))
  const leader = leaderOf(frame)
  return follower === undefined || (leader !== undefined && leader.term >= follower.term)
    ? leader
    : { id: follower.leader!, term: follower.term }
}

/** Whether messages between two nodes get lost, in one direction or both. */
export const isCut = (cut: Frame["cut"], one: string, other: string): boolean =>
  cut.some(([from, to]) => (from === one && to === other) || (from === other && to === one))
