/**
 * The settings that the flags of `effect-raft sim` give to every simulated run. Together with a seed, they
 * determine a run completely.
 */
import * as Faults from "@effect-raft/testing/Faults"
import * as SimulatedFiles from "@effect-raft/storage-file/SimulatedFiles"
import * as Schema from "effect/Schema"
import type { RunOptions } from "@effect-raft/testing/RaftTest"

/**
 * The values of `--storage`, which says where the nodes keep their logs: in memory, or in the real
 * write-ahead log on simulated files ("wal"). With "mixed", the seed decides, and each is used in half of the
 * runs.
 */
export const kinds = ["memory", "wal", "mixed"] as const
export type Kind = (typeof kinds)[number]

/**
 * The values of `--state`, which says where the nodes keep the state of the state machine: in memory, or in a
 * simulated database. With "mixed", the seed decides.
 */
export const stateKinds = ["memory", "database", "mixed"] as const

/**
 * The values of `--faults`:
 *
 * - "swarm": a selection of faults that depends on the seed.
 * - "overload": load spikes, imports, slowness and pauses. Most of these runs also check that the cluster
 *   makes progress.
 * - "none": no faults, to measure the speed of the simulator.
 */
export const faultKinds = ["swarm", "overload", "none"] as const

/**
 * The settings as plain data, so that they can be sent to another thread. For a number that is `undefined`,
 * the simulator uses its default. That depends on the seed, except for the heartbeat interval, and except
 * with the faults "none".
 */
export const SimSettings = Schema.Struct({
  nodes: Schema.UndefinedOr(Schema.Int),
  /** How long faults are injected, in simulated time. */
  durationMillis: Schema.UndefinedOr(Schema.Number),
  /** The rate of calls of all clients together. */
  operationsPerSecond: Schema.UndefinedOr(Schema.Int),
  heartbeatIntervalMillis: Schema.UndefinedOr(Schema.Int),
  faults: Schema.Literals(faultKinds),
  storage: Schema.Literals(kinds),
  state: Schema.Literals(stateKinds)
})
export type SimSettings = typeof SimSettings.Type

/** Translates the settings into the simulator's options. */
export const toOptions = (settings: SimSettings): RunOptions => ({
  size: settings.nodes,
  duration: settings.durationMillis,
  operationsPerSecond: settings.operationsPerSecond,
  heartbeatInterval: settings.heartbeatIntervalMillis,
  faults: settings.faults,
  disks: makeDiskFor(settings.storage),
  // `undefined` leaves the choice to the simulator.
  withDatabase: settings.state === "mixed" ? undefined : settings.state === "database"
})

/** Returns the function with which the simulator makes the nodes' disks. */
export const makeDiskFor =
  (storage: Kind): Faults.MakeDisk =>
  (options) =>
    usesWriteAheadLog(storage, options) ? SimulatedFiles.make(options) : Faults.makeMemoryDisk()

/**
 * For "mixed", the choice comes from a generator of its own, so it does not disturb the run's other random
 * numbers.
 */
const usesWriteAheadLog = (storage: Kind, { seed }: Parameters<Faults.MakeDisk>[0]): boolean =>
  storage === "mixed" ? Faults.makeRng(`${seed}/storage`).happens(0.5) : storage === "wal"

/**
 * The flags that give these settings, for the command line that repeats a failed run. Each flag has a space
 * before it, and flags with their default value are left out.
 */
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
