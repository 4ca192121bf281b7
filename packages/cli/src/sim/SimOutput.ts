/**
 * The output of `effect-raft sim`: the files that `--trace` and `--history` ask for, the progress line, and
 * the summary at the end.
 *
 * Simulated runs use _virtual time_, which jumps to the next timer instead of waiting for it. `realMillis` is
 * always the time that has really passed since the simulation began.
 */
import * as Linearizability from "@effect-raft/testing/Linearizability"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import { type CommandFailed, fail } from "../ExitCode.ts"
import * as Table from "../output/Table.ts"
import * as KvWorkload from "./KvWorkload.ts"
import type { KvCommand, KvState } from "@effect-raft/kv/KvMachine"
import type { Call, Report, Summary } from "@effect-raft/testing/RaftTest"

/** The report of one simulated run. */
export type Run = Report<Call<KvState, KvCommand>>

/** The paths of the files to write. A path is `undefined` if the user has not asked for that file. */
export interface Files {
  /** For the run's trace, which has a line for each message and decision. */
  readonly trace: string | undefined
  /** For the clients' calls and their results, as lines of JSON. */
  readonly history: string | undefined
}

/** Writes the requested files for one run. If one can't be written, the error names its flag and its path. */
export const write = (files: Files, run: Run): Effect.Effect<void, CommandFailed, FileSystem.FileSystem> =>
  Effect.gen(function* () {
    if (files.trace !== undefined) {
      yield* writeText("--trace", files.trace, run.trace.map((line) => `${line}\n`).join(""))
    }
    if (files.history !== undefined) {
      const lines = yield* Effect.orDie(Linearizability.encodeKvHistory(KvWorkload.operationsOf(run.history)))
      yield* writeText("--history", files.history, lines)
    }
  })

const writeText = (flag: string, path: string, text: string) =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    yield* fs.writeFileString(path, text)
  }).pipe(Effect.mapError((error) => fail(`cannot write ${flag} ${path}: ${error.message}`)))

const barWidth = 24

/**
 * A bar with the number of finished runs and the speed so far. `options.runs` is the planned number of runs.
 * If it is infinite, the bar stays empty.
 */
export const progressLine = (
  summary: Summary,
  options: { readonly runs: number; readonly realMillis: number }
) => {
  const doneShare = Math.min(1, summary.runs / options.runs)
  const filledWidth = Math.round(doneShare * barWidth)
  const bar = "#".repeat(filledWidth) + "-".repeat(barWidth - filledWidth)
  const runs = Number.isFinite(options.runs) ? `${summary.runs}/${options.runs}` : `${summary.runs}`
  return `[${bar}] ${runs} runs  ${formatSpeed(summary, options.realMillis)}`
}

/**
 * The runs and the simulator's steps (`events`) per real second, and how many times faster than real time the
 * virtual time has passed.
 */
const formatSpeed = (summary: Summary, realMillis: number): string =>
  [
    `${formatPerSecond(summary.runs, realMillis)} runs/s`,
    `${formatPerSecond(summary.events, realMillis)} steps/s`,
    `${Math.round(summary.virtualMillis / Math.max(1, realMillis))} times real time`
  ].join("  ")

const formatPerSecond = (count: number, realMillis: number): string => {
  const rate = (count * 1_000) / Math.max(1, realMillis)
  return rate < 10 ? rate.toFixed(1) : String(Math.round(rate))
}

/**
 * The summary after all runs have passed. It lists the simulator's _counters_, which say how often the runs
 * have reached situations of interest, such as an election. It points out those that are still 0, because
 * passing says nothing about a situation that never arose.
 */
export const summaryOf = (summary: Summary, realMillis: number): string => {
  const { counters } = summary
  const virtualSeconds = Math.round(summary.virtualMillis / 1_000)
  const realSeconds = (realMillis / 1_000).toFixed(1)
  const rows = Object.entries({ operations: summary.operations, ...counters }).map(([name, count]) => [
    `  ${labelOf(name)}`,
    String(count)
  ])
  const lines = [
    `${summary.runs} runs, ${virtualSeconds} virtual seconds in ${realSeconds} s: all checks passed`,
    formatSpeed(summary, realMillis),
    "events:",
    Table.format(rows)
  ]
  const neverHappened = Object.entries(counters)
    .filter(([, count]) => count === 0)
    .map(([name]) => labelOf(name))
  if (neverHappened.length > 0) {
    lines.push(`these events never happened, so their handling was not tested: ${neverHappened.join(", ")}`)
  }
  return lines.join("\n")
}

/**
 * Turns the name of a counter into words, such as `fullFollowers` into "full followers".
 *
 * `partsAtLeaders` and `partsAtFollowers` count the parts of long messages that arrive bit by bit. Those
 * names would mean nothing to a user, so they are shown as "slow links to leaders" and "slow links to
 * followers". Likewise, `rush` is shown as "load spike".
 */
const labelOf = (counterName: string): string =>
  counterName
    .replace(/^partsAt/, "slowLinksTo")
    .replace(/^rush/, "loadSpike")
    .replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
