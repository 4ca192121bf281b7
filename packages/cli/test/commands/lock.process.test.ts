/**
 * Tests what `effect-raft lock NAME -- COMMAND` does when processes get signals or are killed. The node,
 * `lock` and its command, which is a shell script, are all real processes. `lock-exit-codes.process.test.ts`
 * has the other cases.
 */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../../../../tests/support/Command.ts"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** Starts a cluster of one node. */
const start = Effect.gen(function* () {
  const spec = (yield* Serving.nodeSpecs(1))[0]!
  const node = yield* Serving.serve(spec)
  /** Starts `effect-raft lock`, which runs a shell script while it holds the lock `deploy`. */
  const lock = (script: string, options?: Command.StartOptions) =>
    Command.start(["lock", "deploy", "--endpoint", spec.url, "--", "sh", "-c", script], "", options)
  /** The holder of the lock and each waiter have one key under `deploy/`. */
  const queueLength = Effect.map(
    InProcess.run(["get", "--prefix", "deploy/", "--endpoint", spec.url]),
    ({ outputLines }) => outputLines.length
  )
  const awaitOneWaiter = until(Effect.map(queueLength, (length) => length === 2))
  return { awaitOneWaiter, lock, node, queueLength }
})

/**
 * A script that prints "running", and waits. At the signal, such as "TERM", it runs `action`. It does not
 * stop its `sleep`, which shares its standard output. `Running.ended` waits until that output is closed, and
 * so also shows that something else has stopped the `sleep`.
 */
const waitForSignal = (signal: string, action: string) =>
  `trap '${action}' ${signal}; echo running; sleep 1000 & wait`

/** Kills a command at the end of the test. A command keeps running if its `lock` is killed with SIGKILL. */
const killAtEnd = (pid: number) => Effect.addFinalizer(() => Effect.sync(() => process.kill(pid, "SIGKILL")))

/** A module to preload, which makes a process take its standard error for a terminal. */
const fakeTerminal = "data:text/javascript,process.stderr.isTTY = true"

describe("effect-raft lock", () => {
  scenario(
    "runs a waiting command, with a higher fencing token, after the holder is killed with SIGKILL",
    () =>
      Effect.gen(function* () {
        const { awaitOneWaiter, lock } = yield* start
        const holder = yield* lock("echo pid $$, token $EFFECT_RAFT_FENCING_TOKEN; exec sleep 1000")
        const [, pid, holderToken] = yield* holder.waitForOutput(/pid (\d+), token (\d+)/)
        yield* killAtEnd(Number(pid))

        const waiter = yield* lock("echo token $EFFECT_RAFT_FENCING_TOKEN; exit 7")
        yield* awaitOneWaiter
        expect(waiter.stdout()).toBe("")

        // The holder cannot release the lock, so the waiter gets it when the holder's lease expires.
        holder.kill("SIGKILL")
        const [, waiterToken] = yield* waiter.waitForOutput(/token (\d+)/)
        expect(Number(waiterToken)).toBeGreaterThan(Number(holderToken))
        expect(yield* waiter.ended).toBe(7)
      })
  )

  scenario("forwards signals to its command, and exits with the command's exit code", () =>
    Effect.gen(function* () {
      const { lock } = yield* start
      for (const signal of ["TERM", "INT", "HUP", "QUIT", "USR1", "USR2", "ALRM"] as const) {
        const running = yield* lock(waitForSignal(signal, "exit 9"))
        yield* running.waitForOutput(/running/)
        running.kill(`SIG${signal}`)
        expect(yield* running.ended, signal).toBe(9)
      }

      // The lock can still be taken.
      const last = yield* lock("true")
      expect(yield* last.ended).toBe(0)
    })
  )

  scenario("leaves the queue and exits with 130 if it gets SIGALRM while it waits", () =>
    Effect.gen(function* () {
      const { awaitOneWaiter, lock, queueLength } = yield* start
      const holder = yield* lock("echo pid $$; exec sleep 1000 > /dev/null 2>&1")
      const [, pid] = yield* holder.waitForOutput(/pid (\d+)/)
      yield* killAtEnd(Number(pid))
      const waiter = yield* lock("echo ran")
      yield* awaitOneWaiter

      waiter.kill("SIGALRM")
      expect(yield* waiter.ended).toBe(130)
      expect(waiter.stdout()).toBe("")
      expect(yield* queueLength).toBe(1)
    })
  )

  scenario("does not forward SIGINT in a terminal, even if standard input is a pipe", () =>
    Effect.gen(function* () {
      const { lock } = yield* start
      // Unlike `waitForSignal`, this script starts nothing in the background: a shell that has just forked
      // can miss a signal, and would then keep the output open.
      const script = "trap 'exit 8' INT; trap 'exit 9' TERM; echo running; while :; do sleep 0.1; done"
      const running = yield* lock(script, { preload: fakeTerminal })
      yield* running.waitForOutput(/running/)

      // A terminal sends Ctrl-C to the command itself, which would get it twice if `lock` forwarded it. Here
      // only `lock` gets the signal, so exit code 8 would show that it was forwarded.
      running.kill("SIGINT")
      running.kill("SIGTERM")
      expect(yield* running.ended).toBe(9)
    })
  )

  scenario("does not stop the background processes of a command that has succeeded", () =>
    Effect.gen(function* () {
      const { lock } = yield* start
      const running = yield* lock("sleep 1000 > /dev/null 2>&1 & echo pid $!")
      const [, pid] = yield* running.waitForOutput(/pid (\d+)/)
      expect(yield* running.ended).toBe(0)
      // This cleans up, and is also the assertion: it throws if the process no longer exists.
      process.kill(Number(pid), "SIGKILL")
    })
  )

  scenario(
    "stops its command and the command's children, and exits with 123, when no node renews its lease",
    () =>
      Effect.gen(function* () {
        const { lock, node } = yield* start
        const running = yield* lock(waitForSignal("TERM", "echo stopped; exit 9"))
        yield* running.waitForOutput(/running/)
        node.kill("SIGKILL")
        yield* running.waitForOutput(/stopped/)
        expect(yield* running.ended).toBe(123)
        expect(running.stderr()).toMatch(/^effect-raft: Lease \w+ was lost/m)
      })
  )
})
