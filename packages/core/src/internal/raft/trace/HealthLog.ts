/**
 * Decides what to log about a node's health: each change of its state, and a wrong clock. The monitor in
 * `Health` calls these functions once every election timeout, and runs the Effects that they return.
 */
import * as Effect from "effect/Effect"
import { describeClock, describeHealth, type Health } from "../model/NodeStatus.ts"

/**
 * Turns Raft's view of the node's health into the name of a state, and a description that is logged whenever
 * that name changes. An application can supply this function to add states of its own. If it returns
 * `undefined`, nothing is logged.
 */
export type Report = (health: Health) => { readonly state: string; readonly text: string } | undefined

const defaultReport: Report = (health) => ({ state: health.state, text: describeHealth(health) })

/** The indexes with which each line about a change ends. */
interface Indexes {
  readonly appliedIndex: () => number
  readonly leaderCommitIndex: () => number
}

/**
 * Returns a check that logs the health state if it differs from the one that was logged last. The check
 * returns `undefined` if there is nothing to log.
 */
export const makeChangeLog = (
  { appliedIndex, leaderCommitIndex }: Indexes,
  report: Report = defaultReport
) => {
  /** A node that is healthy from the start logs nothing. */
  let loggedState = "Healthy"
  return (health: Health): Effect.Effect<void> | undefined => {
    const reported = report(health)
    if (reported === undefined || reported.state === loggedState) return undefined
    // Lost connections and elections have their own log lines.
    if (health.state === "NoLeader") return undefined
    loggedState = reported.state
    const indexes = `applied index ${appliedIndex()}, the leader's commit index ${leaderCommitIndex()}`
    return reported.state === "Healthy"
      ? Effect.logInfo(`This node is healthy again (${indexes})`)
      : logProblem(health, `${reported.text} (${indexes})`)
  }
}

/**
 * Logs a state other than `Healthy`. After a join or a restart, it is normal for catching up and checking a
 * large state to take a while, so those states are no reason for a warning.
 */
const logProblem = (health: Health, text: string): Effect.Effect<void> => {
  const isFirstCatchUp = health.state === "Lagging" && health.lagMillis === null
  const isStarting = health.state === "Checking" || health.state === "Joining" || isFirstCatchUp
  return isStarting
    ? Effect.logInfo(`This node is not ready yet: ${text}`)
    : Effect.logWarning(`This node is unhealthy: ${text}`)
}

/** How often the warning about a wrong clock is repeated. */
const clockWarningIntervalMillis = 3_600_000

/**
 * Returns a check that warns if this node's clock or the log's time is wrong. It warns only when two checks
 * in a row find a problem, because after a pause a leader gets stale clock readings from queued messages.
 */
export const makeClockWarning = (nowMillis: () => number) => {
  /** The earliest time for the next warning; `undefined` if the last check found no problem. */
  let nextWarningMillis: number | undefined
  return (health: Health): Effect.Effect<void> => {
    const problem = describeClock(health)
    if (problem === undefined) {
      nextWarningMillis = undefined
      return Effect.void
    }
    if (nextWarningMillis === undefined) {
      nextWarningMillis = nowMillis()
      return Effect.void
    }
    if (nowMillis() < nextWarningMillis) return Effect.void
    nextWarningMillis = nowMillis() + clockWarningIntervalMillis
    return Effect.logWarning(`The time is wrong on this node: ${problem}`)
  }
}
