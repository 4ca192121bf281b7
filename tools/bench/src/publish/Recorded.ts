/**
 * Reads the runs from which the documentation is made, and refuses those that would leave a gap in a table.
 */
import * as Effect from "effect/Effect"
import * as NodePath from "node:path"
import * as Budget from "../Budget.ts"
import { type Case, describe, type Measurement } from "../Measurement.ts"
import * as MeasurementFile from "../MeasurementFile.ts"
import { loads } from "../overload/Figures.ts"
import * as Operations from "../postgres/Operations.ts"
import { maxSubscribers } from "../postgres/Tables.ts"
import * as Runs from "../Runs.ts"
import { BenchFailed } from "../Scenario.ts"

/** The doors of `overload`, with their names in a chart. */
export const doors = {
  method: "method",
  native: "native client",
  http: "HTTP",
  sockets: "WebSockets",
  "etcd-api": "etcd's API",
  etcd: "etcd 3.5"
}

const postgresCases: ReadonlyArray<Case> = [
  ...[...Operations.loads, Operations.restart].map((load) => load.case),
  { live: "writes", subscribers: maxSubscribers },
  { live: "fan-out" },
  { live: "reconnect" }
]

const overloadCases = Object.keys(doors).flatMap((door) => loads.map((load) => ({ door, load })))

/** A case in `needed` may leave out fields. */
const readScenario = Effect.fnUntraced(function* (
  folder: string,
  scenario: string,
  needed: ReadonlyArray<Case>,
  minRuns: number
) {
  const file = NodePath.join(folder, `${scenario}.jsonl`)
  const measurements: ReadonlyArray<Measurement> = yield* MeasurementFile.read(file)
  for (const fields of needed) {
    const found = measurements.filter((one) =>
      Object.entries(fields).every(([name, value]) => one.case[name] === value)
    )
    const runs = new Set(found.map(({ run }) => run)).size
    if (runs < minRuns) {
      return yield* new BenchFailed({
        message:
          `${file} has "${describe(fields)}" in ${runs} of the ${minRuns} runs that are needed. ` +
          `Add the others: pnpm bench ${scenario} --runs ${minRuns - runs} --json ${file}`
      })
    }
  }
  return measurements
})

export const read = (folder: string) =>
  Effect.all({
    postgres: readScenario(folder, "postgres", postgresCases, Runs.minRuns),
    compare: readScenario(folder, "compare", Object.values(Budget.cases), Runs.minRuns),
    overload: readScenario(folder, "overload", overloadCases, Runs.minRuns),
    // On virtual time, all runs are the same.
    regions: readScenario(folder, "regions", [{ regions: 3 }, { regions: 5 }], 1)
  })

export type Recorded = Effect.Success<ReturnType<typeof read>>
