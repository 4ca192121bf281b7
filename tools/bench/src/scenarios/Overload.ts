/**
 * Offers each door of a cluster multiples of its capacity, and watches how it recovers. The parts are in
 * `overload/`.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import type { Member } from "../cluster/Member.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { describe } from "../Measurement.ts"
import type * as Callers from "../overload/Callers.ts"
import * as CpuLimit from "../overload/CpuLimit.ts"
import * as Apis from "../overload/Apis.ts"
import * as Figures from "../overload/Figures.ts"
import * as Waiting from "../postgres/Waiting.ts"
import { type Bench, BenchFailed, inTurns, type Scenario } from "../Scenario.ts"
import * as WarmUp from "../WarmUp.ts"

const patientCallers = 256

const maxCapacityPeriods = 4

/** The last case of each door is a load spike with so many patient callers in it. */
const mixedCallers = 32

/**
 * After a load spike comes this multiple of the capacity, in periods of this length, until the cluster is
 * normal or the time is up.
 */
const [calmLoad, calmSeconds, maxRecoverySeconds] = [0.3, 5, 60]

const repeatRate = (rate: number, seconds: number) => Array.from({ length: seconds }, () => Math.ceil(rate))

const readTerm = ({ terms }: Apis.Servers) => Effect.map(terms, (all) => Math.max(...all))

const countPatientErrors = (results: ReadonlyArray<Callers.Result>) =>
  results.filter(({ isPatient, outcome }) => isPatient === true && outcome !== "answered").length

const printDetails = (heading: string, results: ReadonlyArray<Callers.Result>) =>
  Console.error(
    [
      `${heading}: answers in each second: ${Figures.countAnswers(results).join(" ")}`,
      ...Figures.listErrors(results)
    ].join("\n  ")
  )

/** The logs are deleted with the directory, and say what the servers took for the cause. */
const printWarnings = Effect.fnUntraced(function* ({ id, logFile }: Member) {
  const warnings = NodeFs.readFileSync(logFile, "utf8").match(/^.* (WARN|ERROR) .*/gm) ?? []
  for (const line of warnings.slice(-6)) yield* Console.error(`${id}: ${line.slice(0, 240)}`)
})

/** Cold code is several times slower, and a capacity that is measured too low makes the spike too easy. */
const warmUp = Effect.fnUntraced(function* (servers: Apis.Servers, answers: number) {
  for (let answered = 0; answered < answers;) {
    const turn = servers.run({ _tag: "LongTimeouts", callers: patientCallers, seconds: 2 })
    const results = yield* Waiting.limit("the warm-up", turn)
    const count = results.filter(({ outcome }) => outcome === "answered").length
    if (count === 0) return yield* new BenchFailed({ message: "No call of the warm-up was answered" })
    answered += count
  }
})

/**
 * The CPU limit begins after the warm-up, and stays until the scope closes. A period with an election
 * understates the capacity, and would make the spike too easy. So it is followed by another one, and the best
 * period counts.
 */
const measureCapacity = Effect.fnUntraced(function* (bench: Bench, door: Apis.Door, servers: Apis.Servers) {
  yield* warmUp(servers, bench.isQuick ? 8000 : WarmUp.minOperations.first)
  yield* CpuLimit.start(
    servers.members.map(({ pid }) => pid()),
    door.shareOfCore
  )
  const seconds = Figures.leadInSeconds + (bench.isQuick ? 4 : 6)
  const figures = { capacity: 0, patientElections: 0, patientErrors: 0 }
  for (let period = 1; period <= maxCapacityPeriods; period++) {
    const termBefore = yield* readTerm(servers)
    const results = yield* servers.run({ _tag: "LongTimeouts", callers: patientCallers, seconds })
    yield* printDetails(`door ${door.name}, patient callers`, results)
    const elections = (yield* readTerm(servers)) - termBefore
    figures.capacity = Math.max(figures.capacity, Figures.computeGoodput(results, seconds))
    figures.patientElections += elections
    figures.patientErrors += countPatientErrors(results)
    if (elections === 0) break
  }
  if (figures.capacity === 0)
    return yield* new BenchFailed({ message: `Door ${door.name} has answered no patient caller` })
  return figures
})

const measureSpike = Effect.fnUntraced(function* (
  servers: Apis.Servers,
  options: {
    readonly name: string
    readonly capacity: number
    readonly load: number
    readonly callers: number
    readonly seconds: number
  }
) {
  const { callers, capacity, load, name, seconds } = options
  let peakBytes = 0
  const readMemory = Effect.sync(() => {
    for (const { pid } of servers.members)
      peakBytes = Math.max(peakBytes, ProcessUsage.of(pid()).residentBytes)
  })
  yield* Effect.forkScoped(Effect.repeat(readMemory, Schedule.spaced(200)))
  const termBefore = yield* readTerm(servers)

  const calm = repeatRate(calmLoad * capacity, calmSeconds)
  const spikeEndMillis = performance.now() + seconds * 1000
  const results = yield* servers.run({
    _tag: "Impatient",
    callers,
    rates: [...repeatRate(load * capacity, seconds), ...calm]
  })
  yield* printDetails(name, results)

  // The latest calm period: when it began after the spike, and for how long it was not normal.
  let period = { beganSeconds: 0, troubleSeconds: Math.max(0, Figures.findNormalSecond(results) - seconds) }
  while (period.troubleSeconds === calmSeconds && period.beganSeconds + calmSeconds < maxRecoverySeconds) {
    const beganSeconds = (performance.now() - spikeEndMillis) / 1000
    const later = yield* servers.run({ _tag: "Impatient", callers: 0, rates: calm })
    period = { beganSeconds, troubleSeconds: Figures.findNormalSecond(later) }
  }
  return {
    ...Figures.summarize(results, seconds, capacity),
    ...(callers > 0 && { patientErrors: countPatientErrors(results) }),
    elections: (yield* readTerm(servers)) - termBefore,
    peakMegabytes: peakBytes / 1e6,
    recoverySeconds: period.beganSeconds + period.troubleSeconds
  }
}, Effect.scoped)

const measureDoor = Effect.fnUntraced(function* (bench: Bench, door: Apis.Door) {
  const cases = [
    ...Figures.loads.map((load) => ({ door: door.name, load })),
    { door: door.name, load: 3, patient: mixedCallers }
  ].filter((one) => describe(one).includes(bench.only))
  if (cases.length === 0) return
  const servers = yield* door.start(NodePath.resolve(bench.directory, door.name))
  const patient = yield* measureCapacity(bench, door, servers)
  // A shorter spike would end before the first callers have given up.
  const seconds = Figures.leadInSeconds + Math.max(4, Math.ceil(bench.seconds))
  yield* inTurns(
    bench,
    cases.map((one) => ({
      subject: door.subject,
      case: one,
      measure: Effect.map(
        measureSpike(servers, {
          name: describe(one),
          capacity: patient.capacity,
          load: one.load,
          callers: "patient" in one ? one.patient : 0,
          seconds
        }),
        (figures) => ({ ...patient, ...figures })
      )
    }))
  )
  yield* Effect.forEach(servers.members, printWarnings)
}, Effect.scoped)

const caption =
  "Goodput is the share of the capacity that was answered in time. Refused, abandoned, failed and punctual are shares of the " +
  "offered calls. Below 95 % punctual, the callers could not keep their rate, and their own delay lowers the goodput. " +
  "Memory is that of the largest server."

export const overload: Scenario = {
  name: "overload",
  summary: `0.5 to 3 times the capacity at the doors ${Apis.all.map(({ name }) => name).join(", ")} (--only "http, load 3")`,
  defaults: { rounds: 1, seconds: 8 },
  layout: {
    columns: [
      { figure: "capacity", title: "capacity/s", decimals: 0 },
      { figure: "patientErrors", title: "patient errors", decimals: 0 },
      { figure: "patientElections", title: "patient elections", decimals: 0 },
      { figure: "goodputPercent", title: "goodput %", decimals: 0 },
      { figure: "worstSecondPercent", title: "worst second %", decimals: 0 },
      { figure: "p50Millis", title: "p50 ms", decimals: 0 },
      { figure: "p99Millis", title: "p99 ms", decimals: 0 },
      { figure: "refusedPercent", title: "refused %", decimals: 0 },
      { figure: "abandonedPercent", title: "abandoned %", decimals: 0 },
      { figure: "failedPercent", title: "failed %", decimals: 0 },
      { figure: "elections", title: "elections", decimals: 0 },
      { figure: "peakMegabytes", title: "peak MB", decimals: 0 },
      { figure: "recoverySeconds", title: "s to normal", decimals: 0 },
      { figure: "punctualPercent", title: "punctual %", decimals: 0 }
    ]
  },
  run: (bench) =>
    Effect.as(
      Effect.forEach(Apis.all, (door) => measureDoor(bench, door)),
      caption
    )
}
