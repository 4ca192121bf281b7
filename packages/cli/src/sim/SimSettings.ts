/**
 * The settings of simulated runs: storage, faults and size. Together with a seed they determine a run.
 */
import * as Faults from "@effect-raft/testing/Faults"
import * as SimulatedFiles from "@effect-raft/storage-file/SimulatedFiles"
import * as Schema from "effect/Schema"
import type { RunOptions } from "@effect-raft/testing/RaftTest"

export const kinds = ["memory", "wal", "mixed"] as const
export type Kind = (typeof kinds)[number]

/** The storage of the nodes. With "mixed" it depends on the seed. */
const disksOf =
  (kind: Kind): Faults.MakeDisk =>
  (options) =>
    kind === "wal" || (kind === "mixed" && Faults.makeRng(`${options.seed}/storage`).happens(0.5))
      ? SimulatedFiles.make(options)
      : Faults.makeMemoryDisk()

export const stateKinds = ["memory", "database", "mixed"] as const

export const faultKinds = ["swarm", "overload", "none"] as const

/**
 * The settings as plain data, to be sent to another thread. If one is `undefined`, it depends on the seed.
 */
export const SimSettings = Schema.Struct({
  nodes: Schema.UndefinedOr(Schema.Int),
  durationMillis: Schema.UndefinedOr(Schema.Number),
  operationsPerSecond: Schema.UndefinedOr(Schema.Int),
  heartbeatIntervalMillis: Schema.UndefinedOr(Schema.Int),
  faults: Schema.Literals(faultKinds),
  storage: Schema.Literals(kinds),
  state: Schema.Literals(stateKinds)
})
export type SimSettings = typeof SimSettings.Type

export const toOptions = (settings: SimSettings): RunOptions => ({
  size: settings.nodes,
  duration: settings.durationMillis,
  operationsPerSecond: settings.operationsPerSecond,
  heartbeatInterval: settings.heartbeatIntervalMillis,
  faults: settings.faults,
  disks: disksOf(settings.storage),
  withDatabase: settings.state === "mixed" ? undefined : settings.state === "database"
})

/** The flags of `effect-raft sim` for these settings. */
export const toFlags = (settings: SimSettings): string =>
  [
    settings.nodes === undefined ? "" : ` --nodes ${settings.nodes}`,
    settings.durationMillis === undefined ? "" : ` --duration ${settings.durationMillis}ms`,
    settings.operationsPerSecond === undefined ? "" : ` --rate ${settings.operationsPerSecond}`,
    settings.heartbeatIntervalMillis === undefined ? "" : ` --heartbeat ${settings.heartbeatIntervalMillis}`,
    settings.faults === "swarm" ? "" : ` --faults ${settings.faults}`,
    settings.storage === "mixed" ? "" : ` --storage ${settings.storage}`,
    settings.state === "mixed" ? "" : ` --state ${settings.state}`
  ].join("")
