/**
 * The scenario `overload`, which offers a cluster more calls than it can answer, and measures how many are
 * still answered in time, and how soon the cluster recovers. Its helpers are in `overload/`.
 *
 * There are two kinds of callers. A patient caller waits for each answer before it calls again, so it never
 * sends more than the servers can take. Impatient callers arrive at a fixed rate whatever the servers do, and
 * give up after two seconds.
 *
 * Each API, which the code and the recorded cases call a "door", gets three new servers, and then these
 * steps:
 *
 * 1. Patient callers warm up the servers.
 * 2. The servers get a CPU limit, so that a load generator on the same host can overload them.
 * 3. Patient callers measure the capacity, in answers per second.
 * 4. For each case, impatient callers offer a multiple of the capacity for some seconds, which is a "spike".
 *    A light load follows, until the cluster is normal again. That means that it answers nearly all calls
 *    promptly; `overload/Figures.ts` has the thresholds.
 *
 * In the last spike, which is "mixed", a few patient callers take part too. They stand for work such as an
 * import, which a spike should not lock out.
 *
 * Our budget at three times the capacity is that 60 % of the capacity is answered in time (we aim for 80 %),
 * with no election, bounded memory, no errors for patient callers, and a return to normal within 3 s.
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
import * as Waiting from "../Waiting.ts"
import { type Bench, BenchFailed, measureInTurns, isChosen, type Scenario } from "../Scenario.ts"
import * as WarmUp from "../WarmUp.ts"

/** The number of patient callers that warm up the servers and measure the capacity. */
const patientCallers = 256

/** How often the capacity is measured at most, if each attempt is disturbed by an election. */
const maxCapacityAttempts = 4

/** The last case of each API is a mixed spike, in which patient callers compete with the impatient ones. */
const mixedSpike = { load: 3, patientCallers: 32 }

/** The light load after a spike, as a multiple of the capacity. */
const calmLoad = 0.3

/**
 * The light load runs in periods of this length. After each, we look whether the cluster is normal. The
 * budget limits the time of the recovery only for the heaviest spikes. After a lighter one, the cluster
 * merely has to be normal before the next spike begins, and a short period is enough to see that.
 */
const calmPeriodSecondsAfter = (load: number): number =>
  load === Math.max(...Figures.capacityMultiples) ? 5 : 2

/** If the cluster is not normal about this long after a spike, we stop waiting for it. */
const maxRecoverySeconds = 60

/** Printed above the table. */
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

/** Starts the servers of one API, and measures the cases that `--only` has chosen. */
const measureDoor = Effect.fnUntraced(function* (bench: Bench, door: Apis.Door) {
  const cases = [
    ...Figures.capacityMultiples.map((load) => ({ door: door.name, load })),
    { door: door.name, load: mixedSpike.load, patient: mixedSpike.patientCallers }
  ].filter((measured) => isChosen(bench, measured))
  if (cases.length === 0) return

  const servers = yield* door.start(NodePath.resolve(bench.directory, door.name))
  const warmUpShare = door.subject === "etcd" ? WarmUp.etcdShare : 1
  yield* warmUp(servers, bench.isQuick ? 8000 : warmUpShare * WarmUp.minOperations.first)
  // The limit stays until the scope closes.
  const pids = servers.members.map(({ pid }) => pid())
  yield* CpuLimit.start(pids, door.shareOfCore)
  const capacityFigures = yield* measureCapacity(bench, door, servers)

  // The lead-in is not counted. At least 4 s follow it, because a shorter spike would end before the first
  // callers have given up.
  const seconds = Figures.leadInSeconds + Math.max(4, Math.ceil(bench.seconds))
  const variants = cases.map((measured) => {
    const spike: Spike = {
      name: describe(measured),
      capacity: capacityFigures.capacity,
      load: measured.load,
      patientCallers: "patient" in measured ? measured.patient : 0,
      seconds
    }
    return {
      subject: door.subject,
      case: measured,
      // A mixed spike has `patientErrors` of its own, which replace those of the capacity's measurement.
      measure: Effect.map(measureSpike(servers, spike), (figures) => ({ ...capacityFigures, ...figures }))
    }
  })
  yield* measureInTurns(bench, variants)
  yield* Effect.forEach(servers.members, printWarnings)
}, Effect.scoped)

/**
 * Runs patient callers until the servers have answered `minAnswers` calls. Cold code is several times slower,
 * and a capacity that is measured too low would make the spikes too easy.
 */
const warmUp = Effect.fnUntraced(function* (servers: Apis.Servers, minAnswers: number) {
  let totalAnswers = 0
  while (totalAnswers < minAnswers) {
    const shortLoad = servers.run({ _tag: "Patient", callers: patientCallers, seconds: 2 })
    const results = yield* Waiting.limit("the warm-up", shortLoad)
    const answers = results.filter(({ outcome }) => outcome === "answered").length
    if (answers === 0) return yield* new BenchFailed({ message: "No call of the warm-up was answered" })
    totalAnswers += answers
  }
})

/**
 * Measures how many calls of patient callers the servers answer per second. An election lowers that figure,
 * which would make the spikes too easy. So an attempt with an election is repeated, and the best attempt
 * counts. The elections and errors of all attempts are reported too.
 */
const measureCapacity = Effect.fnUntraced(function* (bench: Bench, door: Apis.Door, servers: Apis.Servers) {
  const seconds = Figures.leadInSeconds + (bench.isQuick ? 4 : 6)
  const figures = { capacity: 0, patientElections: 0, patientErrors: 0 }
  for (let attempt = 1; attempt <= maxCapacityAttempts; attempt++) {
    const termBefore = yield* readHighestTerm(servers)
    const results = yield* servers.run({ _tag: "Patient", callers: patientCallers, seconds })
    yield* printDetails(`door ${door.name}, patient callers`, results)
    const elections = (yield* readHighestTerm(servers)) - termBefore
    figures.capacity = Math.max(figures.capacity, Figures.computeGoodput(results, seconds))
    figures.patientElections += elections
    figures.patientErrors += countPatientErrors(results)
    if (elections === 0) break
  }
  if (figures.capacity === 0)
    return yield* new BenchFailed({ message: `Door ${door.name} has answered no patient caller` })
  return figures
})

interface Spike {
  /** The heading under which the details are printed. */
  readonly name: string
  /** The measured capacity of the servers, in answers per second. */
  readonly capacity: number
  /** The rate of the impatient calls, as a multiple of the capacity. */
  readonly load: number
  /** The number of patient callers that call at the same time. */
  readonly patientCallers: number
  /** The length of the spike, including the lead-in. */
  readonly seconds: number
}

/** Runs one spike and the light load after it. Elections and the peak of memory are measured over both. */
const measureSpike = Effect.fnUntraced(function* (servers: Apis.Servers, spike: Spike) {
  /** The most resident memory that any one server has had so far. */
  let peakBytes = 0
  const sampleMemory = Effect.sync(() => {
    for (const { pid } of servers.members)
      peakBytes = Math.max(peakBytes, ProcessUsage.of(pid()).residentBytes)
  })
  yield* Effect.forkScoped(Effect.repeat(sampleMemory, Schedule.spaced("200 millis")))
  const termBefore = yield* readHighestTerm(servers)

  // The spike and the first calm period are one load, so that there is no pause between them.
  const calmPeriodSeconds = calmPeriodSecondsAfter(spike.load)
  const spikeRates = constantRates(spike.load * spike.capacity, spike.seconds)
  const calmRates = constantRates(calmLoad * spike.capacity, calmPeriodSeconds)
  const spikeEndMillis = performance.now() + spike.seconds * 1000
  const results = yield* servers.run({
    _tag: "Impatient",
    callers: spike.patientCallers,
    rates: [...spikeRates, ...calmRates]
  })
  yield* printDetails(spike.name, results)

  // These describe the latest calm period: when it began, counted from the end of the spike, and how far into
  // it the cluster became normal. If even its last second was not normal, another period follows.
  let periodStartSeconds = 0
  let secondsUntilNormal = Math.max(0, Figures.findRecoverySecond(results) - spike.seconds)
  while (
    secondsUntilNormal === calmPeriodSeconds &&
    periodStartSeconds + calmPeriodSeconds < maxRecoverySeconds
  ) {
    periodStartSeconds = (performance.now() - spikeEndMillis) / 1000
    const calmResults = yield* servers.run({ _tag: "Impatient", callers: 0, rates: calmRates })
    secondsUntilNormal = Figures.findRecoverySecond(calmResults)
  }

  return {
    ...Figures.summarize(results, spike.seconds, spike.capacity),
    ...(spike.patientCallers > 0 && { patientErrors: countPatientErrors(results) }),
    elections: (yield* readHighestTerm(servers)) - termBefore,
    peakMegabytes: peakBytes / 1e6,
    recoverySeconds: periodStartSeconds + secondsUntilNormal
  }
}, Effect.scoped)

/** The `rates` of an impatient load, which has one number of calls for each second. */
const constantRates = (callsPerSecond: number, seconds: number) =>
  Array.from({ length: seconds }, () => Math.ceil(callsPerSecond))

/** Elections are counted by how much this term grows. */
const readHighestTerm = (servers: Apis.Servers) => Effect.map(servers.terms, (terms) => Math.max(...terms))

const countPatientErrors = (results: ReadonlyArray<Callers.Result>) =>
  results.filter(({ isPatient, outcome }) => isPatient === true && outcome !== "answered").length

/** Prints the number of answers in each second of a load, and its most frequent errors, to stderr. */
const printDetails = (heading: string, results: ReadonlyArray<Callers.Result>) =>
  Console.error(
    [
      `${heading}: answers in each second: ${Figures.countAnswers(results).join(" ")}`,
      ...Figures.listErrors(results)
    ].join("\n  ")
  )

const maxPrintedWarnings = 6
const maxWarningLength = 240

/**
 * Prints the last warnings and errors in a server's log. They tell what the server saw as the cause of its
 * trouble, and would otherwise be lost, because the logs are deleted at the end of the run.
 */
const printWarnings = Effect.fnUntraced(function* ({ id, logFile }: Member) {
  const warnings = NodeFs.readFileSync(logFile, "utf8").match(/^.* (WARN|ERROR) .*/gm) ?? []
  for (const line of warnings.slice(-maxPrintedWarnings)) {
    yield* Console.error(`${id}: ${line.slice(0, maxWarningLength)}`)
  }
})
