/**
 * The output of `effect-raft sim`: the files for trace and history, the progress line and the summary.
 */
import * as Linearizability from "@effect-raft/testing/Linearizability"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import { type CommandFailed, fail } from "../ExitCode.ts"
import * as Table from "../output/Table.ts"
import * as KvWorkload from "./KvWorkload.ts"
import type { KvCommand, KvState } from "@effect-raft/kv/KvMachine"
import type { Call, Report, Summary } from "@effect-raft/testing/RaftTest"

export type Run = Report<Call<KvState, KvCommand>>

/** The files to write. */
export interface Files {
  readonly trace: string | undefined
  readonly history: string | undefined
}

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
    const files = yield* FileSystem.FileSystem
    yield* files.writeFileString(path, text)
  }).pipe(Effect.mapError((error) => fail(`cannot write ${flag} ${path}: ${error.message}`)))

/** The progress line. */
export const progressLine = (
  summary: Summary,
  options: { readonly runs: number; readonly realMillis: number }
) => {
  const width = 24
  const done = Math.min(1, summary.runs / options.runs)
  const filled = Math.round(done * width)
  const bar = "#".repeat(filled) + "-".repeat(width - filled)
  const runs = Number.isFinite(options.runs) ? `${summary.runs}/${options.runs}` : `${summary.runs}`
  return `[${bar}] ${runs} runs  ${ratesOf(summary, options.realMillis)}`
}

const ratesOf = (summary: Summary, realMillis: number): string =>
  [
    `${perSecond(summary.runs, realMillis)} runs/s`,
    `${perSecond(summary.events, realMillis)} events/s`,
    `virtual : real ${Math.round(summary.virtualMillis / Math.max(1, realMillis))}`
  ].join("  ")

const perSecond = (count: number, realMillis: number): string => {
  const rate = (count * 1_000) / Math.max(1, realMillis)
  return rate < 10 ? rate.toFixed(1) : String(Math.round(rate))
}

/** The summary after all runs have passed. */
export const summaryOf = (summary: Summary, realMillis: number): string => {
  const { counters } = summary
  const rows = Object.entries({ operations: summary.operations, ...counters }).map(([name, count]) => [
    `  ${words(name)}`,
    String(count)
  ])
  const never = Object.entries(counters).filter(([, count]) => count === 0)
  return [
    `${summary.runs} runs, ${Math.round(summary.virtualMillis / 1_000)} virtual seconds in ${(realMillis / 1_000).toFixed(1)} s: all checks passed`,
    ratesOf(summary, realMillis),
    "events:",
    Table.format(rows),
    ...(never.length === 0
      ? []
      : [
          `these events never happened, so their handling was not tested: ${never.map(([name]) => words(name)).join(", ")}`
        ])
  ].join("\n")
}

const words = (name: string): string =>
  name.replace(/^partsAt/, "slowLinksTo").replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
