/**
 * Tests how many SQL commands the leader puts into a batch. The leader runs the handlers of a batch in one
 * go, and begins the next batch only when Raft has committed this one. So the longer a commit takes, the
 * longer a batch must run to keep up the throughput (see `batchMillis` in the core's `database/Limits.ts`).
 *
 * Three nodes run in virtual time, on a network with a fixed delay. The handlers only pretend to take time:
 * `block` advances the nodes' monotonic clocks and a fake CPU clock.
 */
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import * as TestStopwatch from "../../../../../tests/support/TestStopwatch.ts"
import { start } from "../../support/EvaluatedNotes.ts"

interface HandlerTime {
  readonly millis: number
  /** For how much of that time the handler uses the CPU. Default: all of it. */
  readonly busyMillis?: number
}

interface Load {
  readonly roundTripMillis: number
  /** Default: 100. The election timeout is five times as long, and the request timeout ten times. */
  readonly heartbeatIntervalMillis?: number
  /** Default: 60. */
  readonly commandCount?: number
  /** How long the handler of the command at this position takes. Default: `oneMillisecond`. */
  readonly timeOf?: (position: number) => HandlerTime
}

/** With handlers that take this long, the size of a batch is also its duration in milliseconds. */
const oneMillisecond: HandlerTime = { millis: 1 }

/** No commit has been timed before the first batch, so it runs for the minimum of 5 ms. */
const firstBatchSize = 5

/**
 * Starts a cluster, and proposes all commands at once. Returns the number of commands in each batch, the
 * failures of the commands, and the first warning about an overload.
 */
const run = Effect.fnUntraced(function* ({
  commandCount = 60,
  heartbeatIntervalMillis = 100,
  roundTripMillis,
  timeOf = () => oneMillisecond
}: Load) {
  /** The commands of a batch have the same timestamp, so it identifies the batch. */
  const sizeByTimestamp = new Map<number, number>()
  const texts = Array.from({ length: commandCount }, (_, position) => String(position))
  const makeHandler =
    (position: number) =>
    (_: unknown, { timestampMillis }: { readonly timestampMillis: number }): string => {
      sizeByTimestamp.set(timestampMillis, (sizeByTimestamp.get(timestampMillis) ?? 0) + 1)
      const { busyMillis, millis } = timeOf(position)
      block(millis, busyMillis)
      return "done"
    }
  const logs = LogCapture.make()
  // The least and the greatest delay of a message are the same.
  const delayMillis = [roundTripMillis / 2, roundTripMillis / 2] as const
  // `start` takes a handler for each text, and `add(text)` makes the command that runs it.
  const { add, block, proposeAll } = yield* start(
    Object.fromEntries(texts.map((text, position) => [text, makeHandler(position)])),
    {
      config: {
        heartbeatIntervalMillis,
        electionTimeoutMillis: 5 * heartbeatIntervalMillis,
        requestTimeoutMillis: 10 * heartbeatIntervalMillis
      },
      network: {
        ...LinkFaults.reliable,
        requestDelayMillis: delayMillis,
        replyDelayMillis: delayMillis,
        inOrder: true
      }
    }
  ).pipe(Effect.provide(logs.layer))
  const replies = yield* proposeAll(...texts.map(add))
  return {
    batchSizes: Array.from(sizeByTimestamp.values()),
    failures: replies.filter((reply) => reply instanceof Error).map(String),
    warning: logs.lines.find((line) => line.startsWith("Overloaded"))
  }
}, TestStopwatch.provide)

it.effect.each([
  // A batch runs for at least 5 ms.
  { roundTripMillis: 2, heartbeatIntervalMillis: 100, batchMillis: 5 },
  // Otherwise it runs for a third of the time of a commit, which takes one round trip.
  { roundTripMillis: 56, heartbeatIntervalMillis: 100, batchMillis: 19 },
  // It runs for at most a quarter of the heartbeat interval.
  { roundTripMillis: 56, heartbeatIntervalMillis: 40, batchMillis: 10 },
  // It never runs for more than 25 ms.
  { roundTripMillis: 200, heartbeatIntervalMillis: 400, batchMillis: 25 }
])(
  "with round trips of $roundTripMillis ms and heartbeats every $heartbeatIntervalMillis ms, a batch runs for $batchMillis ms",
  ({ batchMillis, ...load }) =>
    Effect.gen(function* () {
      const { batchSizes } = yield* run(load)
      expect(batchSizes.slice(0, 3)).toEqual([firstBatchSize, batchMillis, batchMillis])
    })
)

// A command's time limit is 250 ms, half of the election timeout. The commands before it in its batch must
// not count against that limit.
it.effect.each([
  { what: "computes for almost its whole time limit succeeds", time: { millis: 245 }, failureCount: 0 },
  { what: "is paused beyond its time limit succeeds", time: { millis: 260, busyMillis: 1 }, failureCount: 0 },
  { what: "computes beyond its time limit is the only one to fail", time: { millis: 260 }, failureCount: 1 }
])("at the end of a long batch, a command that $what", ({ failureCount, time }) =>
  Effect.gen(function* () {
    // These round trips give the second batch the maximum of 25 ms.
    const secondBatchSize = 25
    const lastOfSecondBatch = firstBatchSize + secondBatchSize - 1
    const { batchSizes, failures } = yield* run({
      roundTripMillis: 80,
      timeOf: (position) => (position === lastOfSecondBatch ? time : oneMillisecond)
    })
    expect(batchSizes.slice(0, 2)).toEqual([firstBatchSize, secondBatchSize])
    expect(failures).toHaveLength(failureCount)
  })
)

it.effect.each([
  {
    cause: "commits",
    roundTripMillis: 150,
    advice: /30 ms to run but 150 ms to commit.*the network and the disks/
  },
  { cause: "handlers", roundTripMillis: 10, advice: /more CPU time/ }
])(
  "when commands time out in the queue because $cause are slow, the warning says so",
  ({ advice, roundTripMillis }) =>
    Effect.gen(function* () {
      // The handlers need 6 s in all, and a command may wait for at most four request timeouts, or 4 s.
      const { warning } = yield* run({ roundTripMillis, commandCount: 200, timeOf: () => ({ millis: 30 }) })
      expect(warning).toMatch(advice)
    })
)
