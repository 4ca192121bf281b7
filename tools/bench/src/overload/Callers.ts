/**
 * The two kinds of callers. LongTimeouts ones wait for each answer before they call again, so they never send
 * more than the servers take. Impatient ones arrive at a fixed rate whatever the servers do (an open loop),
 * and give up.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import type { ConstraintViolated } from "@effect-raft/sqlite/SqlMachine"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"

/** After this time an impatient caller interrupts its call. */
export const timeoutMillis = 2000

/** A call is `refused` if the server says that it is overloaded, and `failed` after any other error. */
export interface Failure {
  readonly outcome: "refused" | "failed"
  readonly message: string
}

/**
 * Makes the call with this number. When it is interrupted, it must tell the server as a real client of its
 * kind would.
 */
export type Call = (number: number, isPatient: boolean) => Effect.Effect<unknown, Failure>

export type Load =
  | { readonly _tag: "LongTimeouts"; readonly callers: number; readonly seconds: number }
  /** `rates` has the number of calls for each second. So many patient `callers` run beside them. */
  | { readonly _tag: "Impatient"; readonly rates: ReadonlyArray<number>; readonly callers: number }

/** What became of one call. Times count from the start of the load. */
export interface Result {
  /**
   * When the call should have begun. Latency and timeout count from here, so that a late generator hides
   * nothing.
   */
  readonly dueMillis: number
  readonly beganMillis: number
  readonly endedMillis: number
  readonly outcome: "answered" | "abandoned" | Failure["outcome"]
  readonly message?: string
  readonly isPatient?: boolean
}

type Ending = Pick<Result, "message" | "outcome">

const answered: Ending = { outcome: "answered" }
const abandoned: Ending = { outcome: "abandoned" }

const tickMillis = 5
const backoffMillis = 50

export const toFailure = (error: ConstraintViolated | RaftError): Failure => ({
  outcome: error._tag === "RaftError" && error.reason._tag === "Overloaded" ? "refused" : "failed",
  message: error.message
})

/** Ends when each call has. */
export const run = Effect.fnUntraced(function* (call: Call, load: Load) {
  const results: Array<Result> = []
  const startMillis = performance.now()
  const nowMillis = () => performance.now() - startMillis
  let calls = 0
  const callNext = (isPatient: boolean) =>
    Effect.match(call(calls++, isPatient), {
      onSuccess: () => answered,
      onFailure: (failure): Ending => failure
    })

  const callPatiently = Effect.fnUntraced(function* (seconds: number) {
    for (let dueMillis = nowMillis(); dueMillis < seconds * 1000; dueMillis = nowMillis()) {
      const ending = yield* callNext(true)
      results.push({
        dueMillis,
        beganMillis: dueMillis,
        endedMillis: nowMillis(),
        isPatient: true,
        ...ending
      })
      if (ending !== answered) yield* Effect.sleep(backoffMillis)
    }
  })

  const callImpatiently = Effect.fnUntraced(function* (dueMillis: number) {
    const beganMillis = nowMillis()
    const duration = dueMillis + timeoutMillis - beganMillis
    const ending =
      duration <= 0
        ? abandoned
        : yield* Effect.timeoutOrElse(callNext(false), { duration, orElse: () => Effect.succeed(abandoned) })
    const endedMillis = nowMillis()
    // A blocked event loop may see the answer before the timer, although both are late.
    const isLate = endedMillis - dueMillis > timeoutMillis
    results.push({ dueMillis, beganMillis, endedMillis, ...(isLate ? abandoned : ending) })
  })

  const seconds = load._tag === "LongTimeouts" ? load.seconds : load.rates.length
  const patient = yield* Effect.forkChild(
    Effect.replicateEffect(callPatiently(seconds), load.callers, { concurrency: "unbounded" })
  )
  // A Set of the running fibers would keep those that have ended for several garbage collections.
  let running = 0
  const allEnded = Latch.makeUnsafe(true)
  for (const [second, rate] of (load._tag === "LongTimeouts" ? [] : load.rates).entries()) {
    for (let at = 0; at < rate; at++) {
      const dueMillis = 1000 * (second + at / rate)
      while (nowMillis() < dueMillis) yield* Effect.sleep(tickMillis)
      if (running++ === 0) allEnded.closeUnsafe()
      const fiber = yield* Effect.forkDetach(Effect.tapDefect(callImpatiently(dueMillis), Effect.logError), {
        startImmediately: true
      })
      fiber.addObserver(() => --running === 0 && allEnded.openUnsafe())
    }
  }
  yield* allEnded.await
  yield* Fiber.join(patient)
  return results
})
