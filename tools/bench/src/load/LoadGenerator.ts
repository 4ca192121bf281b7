/**
 * The load generator: the process in which the clients of a key-value benchmark run. `LoadRun.ts` starts it,
 * by way of `LoadProcess.ts`.
 *
 * Each line on its standard input is a `LoadSpec`, which describes one load. The generator runs that load,
 * and reports its progress and its results as `LoadProgress` lines on its standard output. If a load fails,
 * it reports that, and waits for the next line. It exits when its standard input is closed.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as NodePerfHooks from "node:perf_hooks"
import * as NodeReadline from "node:readline"
import * as ClosedLoop from "../ClosedLoop.ts"
import * as Drivers from "./Drivers.ts"
import { ProgressLine, SpecLine } from "./LoadSpec.ts"
import type { LoadProgress, LoadSpec } from "./LoadSpec.ts"

const encodeProgress = Schema.encodeSync(ProgressLine)

const report = (progress: LoadProgress): void => {
  process.stdout.write(`${encodeProgress(progress)}\n`)
}

/** The total time that this process has spent in garbage collections so far. */
let gcMillis = 0
new NodePerfHooks.PerformanceObserver((list) => {
  for (const { duration } of list.getEntries()) gcMillis += duration
}).observe({ entryTypes: ["gc"] })

/** The running totals of this process. `busyMillis` is the time in which its event loop was not idle. */
const readUsage = () => {
  const { system, user } = process.cpuUsage()
  return { cpuMicros: system + user, gcMillis, busyMillis: performance.eventLoopUtilization().active }
}

/**
 * Runs one load, and returns its figures together with the number of operations that succeeded. The figures
 * include what the load has cost this process after the warm-up.
 */
const runLoad = Effect.fnUntraced(function* (spec: LoadSpec) {
  const { connections = 1 } = spec
  const connect = Drivers.make({ ...spec, clients: Math.ceil(spec.clients / connections) })
  const drivers = yield* Effect.replicateEffect(connect, connections, { concurrency: 64 })
  const firstDriver = drivers[0]!
  const values = makeValues(spec)

  // Every operation except a plain put expects its key to exist. For a fill, writing the keys is all there is
  // to do.
  if (spec.operation !== "put") yield* writeAllKeys(firstDriver, spec, values[0]!)
  if (spec.operation === "fill") return { operations: spec.keys }

  let before = readUsage()
  const result = yield* ClosedLoop.run({
    ...spec,
    operation: makeOperation(drivers, spec, values),
    validateAnswer: (answer) => Drivers.validateAnswer(firstDriver, answer),
    // The warm-up is over, so the measurement starts here.
    onBegin: () => {
      before = readUsage()
      report({ _tag: "Begun" })
    }
  })
  const after = readUsage()
  return {
    ...ClosedLoop.figuresOf(result),
    clientCpuMicrosPerOp: (after.cpuMicros - before.cpuMicros) / Math.max(1, result.operations),
    clientGcShare: (after.gcMillis - before.gcMillis) / (after.busyMillis - before.busyMillis),
    operations: result.operations
  }
})

const keyOf = (number: number): string => `key-${String(number).padStart(8, "0")}`

/**
 * The number of values that the puts cycle through while they also cycle through the keys. It is a prime, so
 * that the two cycles don't line up, and a key gets a value of a different size each time.
 */
const valueCount = 97

// Stepping through a range by a prime, modulo its length, visits it in a scattered order. Unlike a random
// order, that is the same for every measured system.
const sizeStride = 37
const keyStride = 7919

/**
 * Returns the values for the puts. Their sizes are evenly spaced from `valueBytes` to `maxValueBytes`, and
 * shuffled.
 */
const makeValues = ({ valueBytes, maxValueBytes = valueBytes }: LoadSpec): ReadonlyArray<Uint8Array> => {
  // Each value is a prefix of this one, whose bytes are an arbitrary pattern.
  const largest = new Uint8Array(maxValueBytes).map((_, index) => (index * 131) % 251)
  const stepBytes = (maxValueBytes - valueBytes) / (valueCount - 1)
  return Array.from({ length: valueCount }, (_, index) => {
    const steps = (index * sizeStride) % valueCount
    return largest.subarray(0, valueBytes + Math.round(steps * stepBytes))
  })
}

const writeAllKeys = (driver: Drivers.Driver, { keys }: LoadSpec, value: Uint8Array) =>
  Effect.forEach(
    Array.from({ length: keys }, (_, number) => number),
    (number) => driver.put(keyOf(number), value),
    { concurrency: 64, discard: true }
  )

/**
 * Returns the function that `ClosedLoop` calls for each operation, with the number of the client that sends
 * it. All clients take their keys and values from one shared sequence.
 */
const makeOperation = (
  drivers: ReadonlyArray<Drivers.Driver>,
  { keys, operation }: LoadSpec,
  values: ReadonlyArray<Uint8Array>
) => {
  // The keys are formatted in advance, so that formatting them does not count towards the clients' CPU time.
  const keySequence = Array.from({ length: keys }, (_, index) => keyOf((index * keyStride) % keys))
  /** The number of operations that all clients together have begun. `nextKey` increments it. */
  let begun = 0
  const nextKey = () => {
    const key = keySequence[begun % keys]!
    begun += 1
    return key
  }
  const currentValue = () => values[begun % values.length]!
  const driverOf = (client: number) => drivers[client % drivers.length]!
  const put = (client: number) => driverOf(client).put(nextKey(), currentValue())
  const get = (client: number) => driverOf(client).get(nextKey(), "linearizable")
  switch (operation) {
    case "put":
    case "fill":
      return put
    case "kubernetes txn":
      return (client: number) => driverOf(client).txn!(nextKey(), currentValue())
    case "linearizable get":
      return get
    case "mix 90:10":
      return (client: number): Effect.Effect<unknown, { readonly message: string }> =>
        begun % 10 === 0 ? put(client) : get(client)
  }
}

/** Runs the load that a line of input describes, and reports either `Done` or `Failed`. */
const runLine = (line: string) =>
  Schema.decodeEffect(SpecLine)(line).pipe(
    Effect.flatMap(runLoad),
    Effect.scoped,
    Effect.match({
      onSuccess: ({ operations, ...figures }) => report({ _tag: "Done", figures, operations }),
      onFailure: (error) => report({ _tag: "Failed", message: error.message })
    }),
    Effect.catchDefect((defect) => Effect.sync(() => report({ _tag: "Failed", message: String(defect) })))
  )

NodeReadline.createInterface({ input: process.stdin })
  .on("line", (line) => Effect.runFork(runLine(line)))
  .on("close", () => process.exit())
