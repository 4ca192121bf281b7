/**
 * Reads the recorded measurements from which `Published.ts` computes the tables and charts of the
 * documentation. Each scenario has one file, which `pnpm bench SCENARIO --json FILE` has written.
 *
 * A case is one combination of parameters, such as `{ operation: "put", clients: 64 }`, and a run is one
 * execution of a scenario, on new servers. If a required case is in too few runs, a table would have a gap or
 * an unreliable figure. Reading then fails, with a message that says how to add the missing runs.
 */
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import * as NodePath from "node:path"
import * as Budget from "../Budget.ts"
import { type Case, describe, type Measurement } from "../Measurement.ts"
import * as MeasurementFile from "../MeasurementFile.ts"
import { capacityMultiples } from "../overload/Figures.ts"
import * as Lanes from "../postgres/Lanes.ts"
import * as Operations from "../postgres/Operations.ts"
import { maxSubscribers } from "../postgres/Tables.ts"
import * as Workflows from "../postgres/Workflows.ts"
import * as Runs from "../Runs.ts"
import { BenchFailed } from "../Scenario.ts"

/**
 * The APIs that the scenario `overload` measures, each with its label in the chart. A recorded case has the
 * API in its field `door`.
 */
export const overloadApis = {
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
  { live: "reconnect" },
  ...Lanes.cases
]

const compareCases: ReadonlyArray<Case> = [...Object.values(Budget.cases), ...Budget.featureCases]

const overloadCases = Object.keys(overloadApis).flatMap((door) =>
  capacityMultiples.map((load) => ({ door, load }))
)

/** Whether the case of `measurement` has all of these fields. It may have further ones. */
const hasFields = (measurement: Measurement, fields: Case): boolean =>
  Object.entries(fields).every(([name, value]) => measurement.case[name] === value)

const requireRuns = (minRuns: number, cases: ReadonlyArray<Case>) =>
  cases.map((required) => ({ required, minRuns }))

/** The published scenarios, each with the cases that it must have, and in how many runs. */
const requirements = {
  // The tables about workflows compare the rounds of one run; see `WorkflowReport.ts`.
  postgres: [...requireRuns(Runs.minRuns, postgresCases), ...requireRuns(1, Workflows.cases)],
  compare: requireRuns(Runs.minRuns, compareCases),
  overload: requireRuns(Runs.minRuns, overloadCases),
  // This scenario is a simulation in virtual time. All its runs give the same figures, so one is enough.
  regions: requireRuns(1, [{ regions: 3 }, { regions: 5 }])
}

export type Scenario = keyof typeof requirements

export const scenarios: ReadonlyArray<Scenario> = Record.keys(requirements)

/** Reads the file of one scenario in `folder`, and fails unless each required case is in enough runs. */
export const read = Effect.fnUntraced(function* (folder: string, scenario: Scenario) {
  const file = NodePath.join(folder, `${scenario}.jsonl`)
  const measurements: ReadonlyArray<Measurement> = yield* MeasurementFile.read(file)
  for (const { minRuns, required } of requirements[scenario]) {
    const matching = measurements.filter((measurement) => hasFields(measurement, required))
    const runs = new Set(matching.map(({ run }) => run)).size
    if (runs < minRuns) {
      return yield* new BenchFailed({
        message:
          `${file} has "${describe(required)}" in ${runs} of the ${minRuns} runs that are needed. ` +
          `Add the others: pnpm bench ${scenario} --runs ${minRuns - runs} --json ${file}`
      })
    }
  }
  return measurements
})
