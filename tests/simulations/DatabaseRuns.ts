/**
 * Simulated runs of nodes that keep their state in a database instead of in memory. The nodes are real, and
 * the database's files, the network and the time are simulated. A restarted node recovers its state from
 * those files, and a node that lags gets a copy of the leader's database. The checks are those of
 * `RaftRuns.ts`.
 */
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Plan } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as Struct from "effect/Struct"
import * as Aims from "../planted/Aims.ts"
import { Shelf } from "../planted/Shelf.ts"
import { workload } from "../planted/ShelfWorkload.ts"

/** The simulator's counters of the situations that these runs are meant to reach. */
const situations = [
  // A starting node found a state in its database.
  "statesRecovered",
  // A crash or a failed flush lost commits of the database.
  "statesRolledBack",
  "statesFlushed",
  // A node made a copy of its database, and a node installed one.
  "statesCopied",
  "statesInstalled",
  // A leader read compacted entries from its disk for a follower.
  "pagesRead",
  // A node stopped while it was installing a copy.
  "installsCutOff",
  // An operation of the database reported an error.
  "stateFailures"
] as const

/**
 * Draws a run in which nodes keep falling behind (`Aims.laggards`), and their databases are unreliable. Every
 * crash loses the writes that were not fsynced.
 */
const drawPlan = (seed: number): Plan => {
  const drawn = DrawPlan.draw(`${seed}`, { durationMillis: 4_000 })
  // `flakiness` is the share of the database's operations that are very slow, and of its copies that fail.
  const plan = Aims.laggards({ ...drawn, withDatabase: { flakiness: 0.3 } })
  const faults = plan.faults.map((scheduled) => ({
    ...scheduled,
    fault: scheduled.fault._tag === "Crash" ? { ...scheduled.fault, keepsUnsynced: false } : scheduled.fault
  }))
  return { ...plan, faults }
}

export const run = (seed: number, trace: boolean) => {
  const { counters, failure } = Simulation.run(Shelf, workload, drawPlan(seed), { trace })
  return { failure, reached: Struct.pick(counters, situations) }
}
