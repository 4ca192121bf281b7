/** Only one batch is in flight, so its length follows the time of a commit. */
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as TestStopwatch from "../../../../../tests/support/TestStopwatch.ts"
import { start } from "../../support/EvaluatedNotes.ts"

interface Load {
  readonly roundTripMillis: number
  readonly heartbeatIntervalMillis?: number
  readonly count?: number
  /** How long a handler takes, and for how much of that it computes. Default: 1 ms. */
  readonly timesOf?: (position: number) => readonly [millis: number, busyMillis?: number]
}

/** Proposes all commands at once. */
const run = Effect.fnUntraced(function* ({
  count = 60,
  heartbeatIntervalMillis = 100,
  roundTripMillis,
  timesOf = () => [1]
}: Load) {
  /** The commands of a batch have the same timestamp. */
  const sizes = new Map<number, number>()
  const texts = Array.from({ length: count }, (_, position) => String(position))
  const makeHandler =
    (position: number) =>
    (_: unknown, { timestampMillis }: { readonly timestampMillis: number }): string => {
      sizes.set(timestampMillis, (sizes.get(timestampMillis) ?? 0) + 1)
      block(...timesOf(position))
      return "done"
    }
  const lines: Array<string> = []
  const delayMillis = [roundTripMillis / 2, roundTripMillis / 2] as const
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
  ).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])))
  const replies = yield* proposeAll(...texts.map(add))
  return {
    sizes: Array.from(sizes.values()),
    failures: replies.filter((reply) => reply instanceof Error).map(String),
    warning: lines.find((line) => line.startsWith("Overloaded"))
  }
}, TestStopwatch.provide)

it.effect.each([
  { roundTripMillis: 2, heartbeatIntervalMillis: 100, millis: 5 },
  { roundTripMillis: 56, heartbeatIntervalMillis: 100, millis: 19 },
  { roundTripMillis: 56, heartbeatIntervalMillis: 40, millis: 10 },
  { roundTripMillis: 200, heartbeatIntervalMillis: 400, millis: 25 }
])(
  "with round trips of $roundTripMillis ms and heartbeats every $heartbeatIntervalMillis ms, a batch runs for $millis ms",
  (load) =>
    Effect.map(run(load), ({ sizes }) => expect(sizes.slice(0, 3)).toEqual([5, load.millis, load.millis]))
)

it.effect.each([
  { what: "computes for almost its whole time limit succeeds", times: [245], failed: 0 },
  { what: "is paused beyond its time limit succeeds", times: [260, 1], failed: 0 },
  { what: "computes beyond its time limit fails alone", times: [260], failed: 1 }
] as const)("at the end of a long batch, a command that $what", ({ failed, times }) =>
  Effect.gen(function* () {
    const { failures, sizes } = yield* run({
      roundTripMillis: 80,
      timesOf: (at) => (at === 29 ? times : [1])
    })
    expect(sizes.slice(0, 2)).toEqual([5, 25])
    expect(failures).toHaveLength(failed)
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
    Effect.map(run({ roundTripMillis, count: 200, timesOf: () => [30] }), ({ warning }) =>
      expect(warning).toMatch(advice)
    )
)
