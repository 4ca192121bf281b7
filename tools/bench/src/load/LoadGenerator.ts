/**
 * The load generator. For each `LoadSpec` on its standard input, it writes the keys that reads will look for,
 * runs the clients, and reports the figures. It ends with its input.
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

let gcMillis = 0
new NodePerfHooks.PerformanceObserver((list) => {
  for (const { duration } of list.getEntries()) gcMillis += duration
}).observe({ entryTypes: ["gc"] })

const keyOf = (number: number): string => `key-${String(number).padStart(8, "0")}`

/** A prime, so that a key gets a different size each time. */
const sizeCount = 97

/** The sizes are shuffled, the same way for every system. */
const makeValues = ({ valueBytes, maxValueBytes = valueBytes }: LoadSpec): ReadonlyArray<Uint8Array> => {
  const largest = new Uint8Array(maxValueBytes).map((_, at) => (at * 131) % 251)
  const stepBytes = (maxValueBytes - valueBytes) / (sizeCount - 1)
  return Array.from({ length: sizeCount }, (_, at) =>
    largest.subarray(0, valueBytes + Math.round(((at * 37) % sizeCount) * stepBytes))
  )
}

const load = Effect.fnUntraced(function* (spec: LoadSpec) {
  const { connections = 1 } = spec
  const connect = Drivers.make({ ...spec, clients: Math.ceil(spec.clients / connections) })
  const drivers = yield* Effect.replicateEffect(connect, connections, { concurrency: 64 })
  const driver = drivers[0]!
  const values = makeValues(spec)
  if (spec.operation !== "put") yield* writeKeys(driver, spec, values[0]!)
  if (spec.operation === "fill") return { operations: spec.keys }
  let startedAt = usage()
  const result = yield* ClosedLoop.run({
    ...spec,
    operation: operationOf(drivers, spec, values),
    validateAnswer: (answer) => Drivers.validateAnswer(driver, answer),
    onBegin: () => {
      startedAt = usage()
      report({ _tag: "Begun" })
    }
  })
  const endedAt = usage()
  const operations = Math.max(1, result.operations)
  return {
    ...ClosedLoop.figuresOf(result),
    clientCpuMicrosPerOp: (endedAt.cpuMicros - startedAt.cpuMicros) / operations,
    clientGcShare: (endedAt.gcMillis - startedAt.gcMillis) / (endedAt.busyMillis - startedAt.busyMillis),
    operations: result.operations
  }
})

const usage = () => {
  const { system, user } = process.cpuUsage()
  return { cpuMicros: system + user, gcMillis, busyMillis: performance.eventLoopUtilization().active }
}

const writers = 64

const writeKeys = (driver: Drivers.Driver, { keys }: LoadSpec, value: Uint8Array) =>
  Effect.forEach(
    Array.from({ length: keys }, (_, at) => at),
    (at) => driver.put(keyOf(at), value),
    {
      concurrency: writers,
      discard: true
    }
  )

const operationOf = (
  drivers: ReadonlyArray<Drivers.Driver>,
  { keys, operation }: LoadSpec,
  values: ReadonlyArray<Uint8Array>
) => {
  let count = 0
  // Spread over the keys, the same way for every system; made before, for it is the clients that are
  // measured.
  const sequence = Array.from({ length: keys }, (_, at) => keyOf((at * 7919) % keys))
  const nextKey = () => sequence[count++ % keys]!
  const currentValue = () => values[count % values.length]!
  const makeDriver = (client: number) => drivers[client % drivers.length]!
  const put = (client: number) => makeDriver(client).put(nextKey(), currentValue())
  const get = (client: number, consistency: "linearizable" | "stale") =>
    makeDriver(client).get(nextKey(), consistency)
  switch (operation) {
    case "put":
    case "fill":
      return put
    case "kubernetes txn":
      return (client: number) => makeDriver(client).txn!(nextKey(), currentValue())
    case "linearizable get":
      return (client: number) => get(client, "linearizable")
    case "mix 90:10":
      return (client: number): Effect.Effect<unknown, { readonly message: string }> =>
        count % 10 === 0 ? put(client) : get(client, "linearizable")
  }
}

const runLine = (line: string) =>
  Schema.decodeEffect(SpecLine)(line).pipe(
    Effect.flatMap(load),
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
