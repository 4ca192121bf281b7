/** A singleton of Effect's cluster in a process that is suspended for longer than its lock lasts. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { scenario, startExample, temporaryDirectory, until } from "../support/Command.ts"

scenario("a singleton that was suspended does nothing more when another one has taken over", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const base = yield* Ports.reserve((from) => [1, 2, 3, 11, 12, 13].map((offset) => from + offset))
    const processes = yield* Effect.forEach(["1", "2", "3"], (number) =>
      startExample(directory, "tests/faults/SingletonNode.ts", [number, String(base)])
    )
    const events = () =>
      processes
        .flatMap((process) =>
          Array.from(process.stdout().matchAll(/^(\d+) singleton (\w+)$/gm), ([, millis, text]) => ({
            millis: Number(millis),
            process,
            text
          }))
        )
        .toSorted((one, other) => one.millis - other.millis)
    // The singleton has stayed in one process for a while, so all three have their shards.
    yield* until(
      Effect.sync(
        () =>
          events().length > 30 &&
          events()
            .slice(-30)
            .every(({ text }) => text === "works")
      )
    )

    const suspended = events().at(-1)!.process
    suspended.kill("SIGSTOP")
    yield* until(Effect.sync(() => events().at(-1)!.process !== suspended))
    const before = events().length
    suspended.kill("SIGCONT")

    // It joins again and gets its shard back. What it does then belongs to a new singleton.
    const next = () =>
      events()
        .slice(before)
        .find(({ process }) => process === suspended)
    yield* until(Effect.sync(() => next() !== undefined))
    expect(next()!.text).toBe("starts")
  })
)
