/**
 * A _runner_ is a child process that runs one seed at a time for `Search.ts`. A bug can make a run loop
 * forever without yielding, or use up the memory. Only another process can then end the run and report it.
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import { type ChildProcess, fork } from "node:child_process"

/** The message that asks a runner for one run of the simulation `name`. */
export interface Order<Name extends string = string> {
  readonly name: Name
  readonly seed: number
  readonly trace: boolean
}

/** The result of an order. */
export interface Answer {
  /** Absent if the run has passed. Its first line says what is wrong, and the others give details. */
  readonly failure?: string | undefined
}

export interface Options {
  /** The runner's program, which sends one `Answer` for each `Order`. */
  readonly program: URL
  /** A run that takes longer counts as hung. */
  readonly timeoutSeconds: number
}

/** The search has a runner for each core, so with Node's default limit, leaks could exhaust the host. */
const maxHeapMebibytes = 2_048

/**
 * Starts a runner, which is killed when the Scope closes. Don't call `run` again after a failure, because the
 * process may be dead, or still busy.
 */
export const start = Effect.fnUntraced(function* ({ program, timeoutSeconds }: Options) {
  const child = yield* Effect.acquireRelease(
    Effect.sync(() => fork(program, { execArgv: [`--max-old-space-size=${maxHeapMebibytes}`] })),
    (started) => Effect.sync(() => started.kill("SIGKILL"))
  )
  const run = (order: Order): Effect.Effect<Answer> =>
    Effect.timeoutOrElse(ask(child, order), {
      duration: { seconds: timeoutSeconds },
      orElse: () => Effect.succeed({ failure: `Hang: the run has not ended within ${timeoutSeconds} s` })
    })
  return { run }
})

/** Sends an order and waits for the answer. If the process exits first, that is the run's failure. */
const ask = (child: ChildProcess, order: Order): Effect.Effect<Answer> =>
  Effect.callback((resume) => {
    const onExit = (code: number | null, signal: string | null): void =>
      resume(
        Effect.succeed({ failure: `Crash: the run's process has ended with ${signal ?? `code ${code}`}` })
      )
    child.once("exit", onExit)
    child.once("message", (answer: Answer) => {
      child.off("exit", onExit)
      resume(Effect.succeed(answer))
    })
    // Sending fails only if the process has just died, which `onExit` reports.
    child.send(order, constVoid)
  })
