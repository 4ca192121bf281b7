/** `effect-raft lock` with real processes that are killed. */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../../../../tests/support/Command.ts"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** A node, and ways to run a shell script with the lock `deploy`. */
const start = Effect.gen(function* () {
  const [place] = yield* Serving.nodeSpecs(1)
  const node = yield* Serving.serve(place!)
  const lock = (script: string, options?: Command.StartOptions) =>
    Command.start(["lock", "deploy", "--endpoint", place!.url, "--", "sh", "-c", script], "", options)
  return { node, lock, url: place!.url }
})

/**
 * Returns 9 when it gets SIGTERM, and does not stop what it has started. `Running.ended` waits for that too,
 * because it has the same standard output.
 */
const untilStopped = "trap 'exit 9' TERM; echo running; sleep 1000 & wait"

/** Makes a process take its standard error for a terminal. */
const terminal = "data:text/javascript,process.stderr.isTTY = true"

describe("a command with a lock", () => {
  scenario("waits for the one before, and runs when the lease of that one has ended after kill -9", () =>
    Effect.gen(function* () {
      const { lock, url } = yield* start
      const first = yield* lock("echo pid $$, token $EFFECT_RAFT_FENCING_TOKEN; exec sleep 1000")
      const [, pid, before] = yield* first.waitForOutput(/pid (\d+), token (\d+)/)
      yield* Effect.addFinalizer(() => Effect.sync(() => process.kill(Number(pid), "SIGKILL")))
      const second = yield* lock("echo token $EFFECT_RAFT_FENCING_TOKEN; exit 7")
      const hasBoth = Effect.map(
        InProcess.run(["get", "--prefix", "deploy/", "--endpoint", url]),
        ({ outputLines }) => outputLines.length === 2
      )
      yield* until(hasBoth)
      expect(second.stdout()).toBe("")
      first.kill("SIGKILL")
      const [, after] = yield* second.waitForOutput(/token (\d+)/)
      expect(Number(after)).toBeGreaterThan(Number(before))
      expect(yield* second.ended).toBe(7)
    })
  )

  scenario("gets the signals of this process, and decides its exit code", () =>
    Effect.gen(function* () {
      const { lock } = yield* start
      for (const signal of [
        "SIGTERM",
        "SIGINT",
        "SIGHUP",
        "SIGQUIT",
        "SIGUSR1",
        "SIGUSR2",
        "SIGALRM"
      ] as const) {
        const running = yield* lock(untilStopped.replace("TERM", signal.slice(3)))
        yield* running.waitForOutput(/running/)
        running.kill(signal)
        expect(yield* running.ended, signal).toBe(9)
      }
      expect(yield* (yield* lock("true")).ended).toBe(0)
    })
  )

  scenario("that waits leaves the queue at SIGALRM", () =>
    Effect.gen(function* () {
      const { lock, url } = yield* start
      const [, pid] = yield* (yield* lock("echo pid $$; exec sleep 1000 > /dev/null 2>&1")).waitForOutput(
        /pid (\d+)/
      )
      yield* Effect.addFinalizer(() => Effect.sync(() => process.kill(Number(pid), "SIGKILL")))
      const waiter = yield* lock("echo ran")
      const keys = Effect.map(
        InProcess.run(["get", "--prefix", "deploy/", "--endpoint", url]),
        ({ outputLines }) => outputLines.length
      )
      yield* until(Effect.map(keys, (count) => count === 2))
      waiter.kill("SIGALRM")
      expect([yield* waiter.ended, waiter.stdout(), yield* keys]).toEqual([130, "", 1])
    })
  )

  scenario("gets Ctrl-C only from the terminal, although standard input is a pipe", () =>
    Effect.gen(function* () {
      const { lock } = yield* start
      // Nothing in the background: a shell that has just forked can miss a signal, and would keep the output
      // open.
      const script = "trap 'exit 8' INT; trap 'exit 9' TERM; echo running; while :; do sleep 0.1; done"
      const running = yield* lock(script, { preload: terminal })
      yield* running.waitForOutput(/running/)
      running.kill("SIGINT")
      running.kill("SIGTERM")
      expect(yield* running.ended).toBe(9)
    })
  )

  scenario("that succeeds leaves the processes that it has started in the background", () =>
    Effect.gen(function* () {
      const { lock } = yield* start
      const running = yield* lock("sleep 1000 > /dev/null 2>&1 & echo pid $!")
      const [, pid] = yield* running.waitForOutput(/pid (\d+)/)
      expect(yield* running.ended).toBe(0)
      // It throws if there is no such process.
      process.kill(Number(pid), "SIGKILL")
    })
  )

  scenario("is stopped with its own processes when the lock is lost, because no node answers", () =>
    Effect.gen(function* () {
      const { lock, node } = yield* start
      const running = yield* lock(untilStopped.replace("exit 9", "echo stopped; exit 9"))
      yield* running.waitForOutput(/running/)
      node.kill("SIGKILL")
      yield* running.waitForOutput(/stopped/)
      expect(yield* running.ended).toBe(123)
      expect(running.stderr()).toMatch(/^effect-raft: Lease \w+ was lost/m)
    })
  )
})
