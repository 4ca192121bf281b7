/**
 * Tests a singleton of Effect's cluster whose process is suspended for longer than its shard's lock lasts.
 * Another process then takes the singleton over. When the first one resumes, its old instance must do no more
 * work.
 *
 * Three real processes run `SingletonNode.ts`. An instance of the singleton prints "starts" once, and then
 * "works" ten times a second, each with the time.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { type Running, scenario, startExample, temporaryDirectory, until } from "../support/Command.ts"

/** A line that an instance of the singleton has printed. */
interface Event {
  readonly millis: number
  readonly process: Running
  readonly text: string
}

const eventsOf = (process: Running): Array<Event> =>
  Array.from(process.stdout().matchAll(/^(\d+) singleton (\w+)$/gm), ([, millis, text]) => ({
    millis: Number(millis),
    process,
    text: text!
  }))

/** The singleton has settled if it has worked this many times without a new start, which takes 3 seconds. */
const settledEventCount = 30

/** Process n has the offset n for Raft, and 10 + n for the runner of Effect's cluster. */
const portOffsets = [1, 2, 3, 11, 12, 13]

scenario("a singleton that was suspended does nothing more when another one has taken over", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const basePort = yield* Ports.reserve((base) => portOffsets.map((offset) => base + offset))
    const processes = yield* Effect.forEach(["1", "2", "3"], (number) =>
      startExample(directory, "tests/faults/SingletonNode.ts", [number, String(basePort)])
    )
    /** The events of all processes so far, in the order of their times. */
    const events = () => processes.flatMap(eventsOf).toSorted((one, other) => one.millis - other.millis)

    // The singleton can move while the processes join and divide the shards. Wait until that is over.
    const hasSettled = () => {
      const all = events()
      const latest = all.slice(-settledEventCount)
      return all.length > settledEventCount && latest.every(({ text }) => text === "works")
    }
    yield* until(Effect.sync(hasSettled))

    // Suspend the singleton's process until another one has taken over.
    const suspended = events().at(-1)!.process
    suspended.kill("SIGSTOP")
    yield* until(Effect.sync(() => events().at(-1)!.process !== suspended))
    const eventCountAtResume = events().length
    suspended.kill("SIGCONT")

    // The process joins again and gets its shard back, so its next event must be the start of a new instance.
    // If it were "works", the old instance would have continued without its lock.
    const firstEventAfterResume = () =>
      events()
        .slice(eventCountAtResume)
        .find(({ process }) => process === suspended)
    yield* until(Effect.sync(() => firstEventAfterResume() !== undefined))
    expect(firstEventAfterResume()!.text).toBe("starts")
  })
)
