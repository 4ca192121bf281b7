/**
 * The catalogue of our simulations. A _simulation_ turns a seed into one _run_, which depends on nothing
 * else, and checks that run. The header of each simulation's file says what it checks.
 *
 * `pnpm seeds` (`main.ts`) searches the simulations with new seeds. The CI gate begins with the seeds that
 * are listed here (`fixed-seeds.slow.test.ts`).
 */
import { inspect } from "node:util"

/** The result of one run. */
export interface Outcome {
  /**
   * The first check that has failed. The first line of `message` says what is wrong, and the others give
   * details, such as the end of the trace.
   */
  readonly failure: { readonly property: string; readonly message: string } | undefined
  /**
   * How often the run has got into each _situation_ that the simulation is meant to test, such as an
   * installed snapshot. Situations that it has missed are listed with 0.
   */
  readonly reached: Readonly<Record<string, number>>
}

/** Runs one seed. `trace` asks for the last events in the message of a failure, which costs time. */
export type Run = (seed: number, trace: boolean) => Outcome | Promise<Outcome>

/** The gate runs these in every simulation. Many choose a variant by the seed modulo 2 or 4. */
export const basicSeeds = [1, 2, 3, 4]

export interface Simulation {
  /** Imports the code on demand, so that a process loads only the simulations that it runs. */
  readonly load: () => Promise<Run>
  /** Seeds that reach the situations which the `basicSeeds` miss. */
  readonly rareSeeds?: ReadonlyArray<number>
  /** Seeds that have once found a bug. */
  readonly regressionSeeds?: ReadonlyArray<number>
  /** The numbers that the totals of situations must exceed after so many runs of the gate. Default: 0. */
  readonly mustExceed?: (runs: number) => Readonly<Record<string, number>>
  /** How many shares of a search's time the simulation gets. Default: 1. */
  readonly shares?: number
}

const entries = {
  // Raft itself. The first two have found most of our bugs, so they get about two fifths of the time.
  raft: {
    load: async () => (await import("./RaftRuns.ts")).runWithFaults,
    rareSeeds: [14],
    // The trial of an upgrade tried to copy a state in files, which had been created just before.
    regressionSeeds: [307040723],
    shares: 10
  },
  overload: {
    load: async () => (await import("./RaftRuns.ts")).runWithOverload,
    rareSeeds: [10],
    regressionSeeds: [
      // A snapshot was restored before it was installed.
      70040,
      // The bound on small calls left out that a leader works at half speed while a member catches up.
      307040423
    ],
    shares: 5
  },
  "joint-changes": {
    load: async () => (await import("../../packages/testing/test/support/JointChangeRuns.ts")).run,
    // A fault may abort a change, but on average at least one per run must get past the joint membership.
    mustExceed: (runs) => ({ jointChanges: runs - 1 })
  },
  "kv-on-raft": {
    load: async () => (await import("./KvOnRaftRuns.ts")).run,
    mustExceed: (runs) => ({
      knownOutcomes: 100 * runs,
      depositions: runs / 2,
      pagesRead: runs / 2,
      recoveries: runs / 2,
      snapshotsCompared: runs / 2,
      snapshotsInstalled: runs / 2
    })
  },
  "slow-links": { load: async () => (await import("./SlowLinkRuns.ts")).run },

  // Storage
  wal: {
    load: async () => (await import("../../packages/storage-file/test/support/WalRuns.ts")).run,
    rareSeeds: [22]
  },
  database: {
    load: async () => (await import("./DatabaseRuns.ts")).run,
    rareSeeds: [7, 64]
  },
  "on-disk": {
    load: async () => (await import("../../packages/testing/test/support/OnDiskRuns.ts")).run,
    rareSeeds: [6, 9, 11],
    mustExceed: (runs) => ({
      knownOutcomes: 30 * runs,
      crashesInApply: 2,
      crashesInFlush: 2,
      crashesInExport: 2,
      crashesInInstall: 2
    })
  },

  // State machines
  clocks: { load: async () => (await import("../../packages/core/test/support/WrongClockRuns.ts")).run },
  fencing: {
    load: async () => (await import("../../packages/core/test/support/FencingRuns.ts")).run,
    mustExceed: (runs) => ({ turns: 10 * runs, taskStarts: runs, answers: 10 * runs })
  },
  leases: {
    load: async () => (await import("../../packages/core/test/support/leases/LeaseRuns.ts")).run,
    mustExceed: (runs) => ({ expiredLeases: 3 * runs })
  },
  rollout: { load: async () => (await import("../../packages/core/test/support/RolloutRuns.ts")).run },
  auction: { load: async () => (await import("./AuctionRuns.ts")).run },
  agenda: {
    load: async () => (await import("../../packages/sqlite/test/support/simulation/AgendaRuns.ts")).run,
    rareSeeds: [5, 7]
  },
  journals: {
    load: async () =>
      (await import("../../packages/sqlite/test/support/simulation/JournalRuns.ts")).runInMemory
  },

  // SQL state machines
  "journals-sql": {
    load: async () => (await import("../../packages/sqlite/test/support/simulation/JournalRuns.ts")).runInSql
  },
  chain: {
    load: async () => (await import("../../packages/sqlite/test/support/simulation/ChainRuns.ts")).run,
    rareSeeds: [23, 34]
  },
  lanes: {
    load: async () => (await import("../../packages/sqlite/test/support/simulation/OutboxRuns.ts")).run
  },
  shop: { load: async () => (await import("../../packages/sqlite/test/support/ShopRuns.ts")).run },
  "live-keys": {
    load: async () => (await import("../../packages/sqlite/test/support/KeyRuns.ts")).run,
    mustExceed: (runs) => ({ changed: 20 * runs, spared: 20 * runs })
  },

  // The other packages
  archive: {
    load: async () => (await import("../../packages/archive/test/support/ArchiveRuns.ts")).run,
    // A deposed leader's last segment began before its successors' backups, where an export did not find it.
    regressionSeeds: [710612729]
  },
  autopilot: {
    load: async () => (await import("../../packages/node/test/support/AutopilotRuns.ts")).run,
    rareSeeds: [5, 7, 8],
    // Not every run can recover, for example after a majority has lost its disks.
    mustExceed: (runs) => ({ recovered: runs / 2 })
  },
  locks: {
    load: async () => (await import("../../packages/kv/test/support/LockRuns.ts")).run,
    mustExceed: (runs) => ({
      held: runs,
      crashed: runs,
      written: runs,
      suspended: runs / 4,
      refused: runs / 4
    })
  },
  pages: {
    load: async () => (await import("../../packages/web/test/support/simulation/Run.ts")).runInMemory,
    // The check took a state for the final one, although the command of a closed page was still on its way.
    regressionSeeds: [307040395]
  },
  "pages-sql": {
    load: async () => (await import("../../packages/web/test/support/simulation/Run.ts")).runInSql
  },
  entities: {
    load: async () => (await import("../../packages/workflows/test/support/ClusterRuns.ts")).run,
    mustExceed: (runs) => ({ started: runs, answered: runs, repeated: runs, ended: runs })
  },
  lifetimes: {
    load: async () => (await import("../../packages/workflows/test/support/lifetimes/LifetimeRuns.ts")).run,
    // In seed 39, the build of a workflow's handlers times out.
    rareSeeds: [7, 8, 13, 39, 102, 107],
    // A child fails just before the retry of its parent.
    regressionSeeds: [557737377]
  }
} satisfies Record<string, Simulation>

export type Name = keyof typeof entries

export const names = Object.keys(entries) as ReadonlyArray<Name>

export const simulations: Readonly<Record<Name, Simulation>> = entries

/** Runs one seed of a simulation. Some checks throw, so an exception of the run counts as its failure. */
export const runSeed = async (name: Name, seed: number, trace = false): Promise<Outcome> => {
  const run = await simulations[name].load()
  try {
    return await run(seed, trace)
  } catch (error) {
    return { failure: { property: "Exception", message: inspect(error) }, reached: {} }
  }
}
