/** What the leader has said about the state machines, as signals. */
import type { Activity } from "@effect-raft/dashboard/internal/Contract"
import { batch, effect, signal, untracked } from "@preact/signals"
import { get } from "./request.ts"
import * as state from "./state.ts"

/** The answers of one node in the last seconds, the newest last. */
export const answers = signal<ReadonlyArray<Activity>>([])
/**
 * Likewise of the node that serves the page, because each node runs its own queries. Behind a gateway it is
 * the leader.
 */
export const ownAnswers = signal<ReadonlyArray<Activity>>([])
/** Why the last read has failed; empty if it has not. What was read before stays. */
export const problem = signal("")

const [pauseMillis, rateMillis] = [700, 5_000]

let nextMillis = 0

/** Each node counts from its own start, so the answers of another node are dropped. */
const append = (earlier: ReadonlyArray<Activity>, next: Activity) => [
  ...earlier.filter((old) => old.nodeId === next.nodeId && old.atMillis >= next.atMillis - rateMillis),
  next
]

const refresh = async (): Promise<void> => {
  nextMillis = Infinity
  const answer = await get<Activity>("/leader/activity", {})
  const servedBy = state.hello.value?.servedBy ?? null
  const isOfOther = !("problem" in answer) && servedBy !== null && answer.result.nodeId !== servedBy
  const own = isOfOther ? await get<Activity>("/activity", {}) : answer
  nextMillis = performance.now() + pauseMillis
  batch(() => {
    problem.value = "problem" in own ? own.problem : ""
    if (!("problem" in answer)) answers.value = append(answers.value, answer.result)
    if (!("problem" in own)) ownAnswers.value = append(ownAnswers.value, own.result)
  })
}

/** The calls per second of a command or query; `null` before the second answer. */
export const rateOf = (machine: string, kind: "commands" | "queries", method: string): number | null => {
  const { value: recent } = kind === "commands" ? answers : ownAnswers
  const [from, to] = [recent[0]!, recent.at(-1)!]
  const countIn = ({ machines }: Activity) =>
    machines.find(({ status }) => status.name === machine)?.[kind].find(({ name }) => name === method)
      ?.count ?? 0
  const millis = to.atMillis - from.atMillis
  return millis <= 0 ? null : (1_000 * Math.max(0, countIn(to) - countIn(from))) / millis
}

/** Frames come at least once a second, and only while the page is visible and its server answers. */
export const start = (): void =>
  void effect(() => {
    const { value: frame } = state.frame
    const canAnswer = frame?.machines !== undefined && frame.nodes.some((node) => node.state === "up")
    if (canAnswer && performance.now() >= nextMillis) void untracked(refresh)
  })
