/**
 * Polls the _activity_ of the state machines: their status, size, and counts of calls (see `Activity` in
 * `Contract.ts`). `Machines.tsx` and `Methods.tsx` render the signals of this file.
 *
 * Up to two nodes are asked. Only the leader counts commands, but every node runs its own queries, so those
 * are read from the node that serves the page. The counts are running totals, so the answers of the last
 * seconds are kept, to compute rates from them. If a read fails, the earlier answers stay.
 */
import type { Activity } from "@effect-raft/dashboard/internal/Contract"
import { batch, effect, signal, untracked } from "@preact/signals"
import { get } from "./request.ts"
import * as state from "./state.ts"

/**
 * The leader's recent answers, the newest last. If the leader can't be reached, the serving node answers
 * instead.
 */
export const answers = signal<ReadonlyArray<Activity>>([])
/**
 * The recent answers of the node that serves the page, the newest last. If the server is not a node, as with
 * `effect-raft up`, these are the same as {@link answers}.
 */
export const ownAnswers = signal<ReadonlyArray<Activity>>([])
/** Why the last poll has failed; empty if it has succeeded. */
export const problem = signal("")

/** The shortest pause between the end of one poll and the start of the next. */
const pauseMillis = 700
/** How long answers are kept, and so the longest time over which a rate is averaged. */
const rateWindowMillis = 5_000

/**
 * The earliest `performance.now()` at which the next poll may start. It is `Infinity` while a poll is
 * running, so that frames start no further one.
 */
let nextPollMillis = 0

/**
 * Adds an answer, and drops those that are too old. It also drops the answers of other nodes, such as a
 * former leader: each node counts from its own start, so the difference between two nodes' counts means
 * nothing.
 */
const append = (earlier: ReadonlyArray<Activity>, next: Activity) => [
  ...earlier.filter((old) => old.nodeId === next.nodeId && old.atMillis >= next.atMillis - rateWindowMillis),
  next
]

/**
 * The number of the latest call of {@link poll}. An earlier call discards its answers, which may be older.
 */
let latestPoll = 0

/**
 * Reads the activity now. Besides the frames, the user's own changes call this, so that they show at once.
 */
export const poll = async (): Promise<void> => {
  latestPoll += 1
  const thisPoll = latestPoll
  nextPollMillis = Infinity
  const leaderAnswer = await get<Activity>("/leader/activity", {})
  const servedBy = state.hello.value?.servedBy ?? null
  const isFromAnotherNode =
    !("problem" in leaderAnswer) && servedBy !== null && leaderAnswer.result.nodeId !== servedBy
  // If the first read has failed, `ownAnswer` is that failure, so `problem` covers both reads.
  const ownAnswer = isFromAnotherNode ? await get<Activity>("/activity", {}) : leaderAnswer
  if (thisPoll !== latestPoll) return
  nextPollMillis = performance.now() + pauseMillis
  batch(() => {
    problem.value = "problem" in ownAnswer ? ownAnswer.problem : ""
    if (!("problem" in leaderAnswer)) answers.value = append(answers.value, leaderAnswer.result)
    if (!("problem" in ownAnswer)) ownAnswers.value = append(ownAnswers.value, ownAnswer.result)
  })
}

/**
 * The recent calls per second of a command or query; `null` while only one answer is kept. There must be at
 * least one answer for this `kind`, which is true whenever the page shows a table of such calls.
 */
export const rateOf = (machine: string, kind: "commands" | "queries", method: string): number | null => {
  const { value: recent } = kind === "commands" ? answers : ownAnswers
  const oldest = recent[0]!
  const newest = recent.at(-1)!
  const countIn = ({ machines }: Activity) =>
    machines.find(({ status }) => status.name === machine)?.[kind].find(({ name }) => name === method)
      ?.count ?? 0
  const millis = newest.atMillis - oldest.atMillis
  if (millis <= 0) return null
  // The count drops if the node has restarted between the two answers.
  const calls = Math.max(0, countIn(newest) - countIn(oldest))
  return (1_000 * calls) / millis
}

/**
 * Starts polling. It needs no timer, because each _frame_, a state of the cluster that the server pushes,
 * triggers a poll if one is due. Frames come at least once a second, but only while the page is visible and
 * its server answers, so polling pauses by itself at other times.
 */
export const start = (): void =>
  void effect(() => {
    const { value: frame } = state.frame
    const canAnswer = frame?.machines !== undefined && frame.nodes.some((node) => node.state === "up")
    if (canAnswer && performance.now() >= nextPollMillis) void untracked(poll)
  })
