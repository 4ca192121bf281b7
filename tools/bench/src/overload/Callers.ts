/**
 * Runs a load of the overload benchmark, and records the outcome of each call. There are two kinds of
 * callers:
 *
 * - A _patient_ caller waits for each answer before it calls again (a closed loop). Patient callers never
 *   send more than the servers can handle, so they show the cluster's capacity.
 * - An _impatient_ caller makes a single call, and gives up after `timeoutMillis`. Impatient callers arrive
 *   at a fixed rate whatever the servers do (an open loop), so they can overload the cluster.
 *
 * How a call reaches the cluster is up to `Apis.ts`.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import type { ConstraintViolated } from "@effect-raft/sqlite/SqlMachine"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"

/** An impatient caller interrupts its call this long after the call was due. */
export const timeoutMillis = 2000

/** A call is `refused` if the server says that it is overloaded, and `failed` after any other error. */
export interface Failure {
  readonly outcome: "refused" | "failed"
  readonly message: string
}

/**
 * Makes one call. The calls of a load are numbered from 0. When a call is interrupted, it must tell the
 * server in the same way as a real client of its API would.
 */
export type Call = (number: number, isPatient: boolean) => Effect.Effect<unknown, Failure>

export type Load =
  /** Only patient callers: `callers` of them keep calling for `seconds`. */
  | { readonly _tag: "Patient"; readonly callers: number; readonly seconds: number }
  /**
   * Impatient callers: `rates` has one element for each second of the load, the number of calls that are due
   * in that second. In addition, `callers` patient callers run for the same time.
   */
  | { readonly _tag: "Impatient"; readonly rates: ReadonlyArray<number>; readonly callers: number }

/** What became of one call. Times count from the start of the load. */
export interface Result {
  /**
   * When the call should have begun. Latency and timeout count from here, not from `beganMillis`. Otherwise,
   * if this process fell behind its schedule, the delay would be missing from the figures.
   */
  readonly dueMillis: number
  readonly beganMillis: number
  readonly endedMillis: number
  /** A call is `abandoned` if its impatient caller has given up before it ended. */
  readonly outcome: "answered" | "abandoned" | Failure["outcome"]
  /** The error's message, if the call was refused or has failed. */
  readonly message?: string
  readonly isPatient?: boolean
}

type Ending = Pick<Result, "message" | "outcome">

const answered: Ending = { outcome: "answered" }
const abandoned: Ending = { outcome: "abandoned" }

/** How long the loop that starts impatient calls sleeps while none is due. */
const tickMillis = 5

/** How long a patient caller waits after an error. */
const backoffMillis = 50

/** Classifies an error of a call to `Bank`, made directly or through the native client. */
export const toFailure = (error: ConstraintViolated | RaftError): Failure => ({
  outcome: error._tag === "RaftError" && error.reason._tag === "Overloaded" ? "refused" : "failed",
  message: error.message
})

/** Runs the load, and returns the result of each call once all calls have ended. */
export const run = Effect.fnUntraced(function* (call: Call, load: Load) {
  const results: Array<Result> = []
  const startMillis = performance.now()
  const nowMillis = () => performance.now() - startMillis
  let callCount = 0
  const callNext = (isPatient: boolean) => {
    const number = callCount
    callCount += 1
    return Effect.match(call(number, isPatient), {
      onSuccess: () => answered,
      onFailure: (failure): Ending => failure
    })
  }

  /** One patient caller, which begins new calls until the load has lasted for `seconds`. */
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

  /** One impatient caller. If its time is up before it can begin, it does not send its call at all. */
  const callImpatiently = Effect.fnUntraced(function* (dueMillis: number) {
    const beganMillis = nowMillis()
    const remainingMillis = dueMillis + timeoutMillis - beganMillis
    const ending =
      remainingMillis <= 0
        ? abandoned
        : yield* Effect.timeoutOrElse(callNext(false), {
            duration: remainingMillis,
            orElse: () => Effect.succeed(abandoned)
          })
    const endedMillis = nowMillis()
    // After the event loop was blocked, it may deliver a late answer before it fires the overdue timer. Such
    // a call counts as abandoned too.
    const isLate = endedMillis - dueMillis > timeoutMillis
    results.push({ dueMillis, beganMillis, endedMillis, ...(isLate ? abandoned : ending) })
  })

  const seconds = load._tag === "Patient" ? load.seconds : load.rates.length
  const rates = load._tag === "Patient" ? [] : load.rates
  const patientCallers = yield* Effect.forkChild(
    Effect.replicateEffect(callPatiently(seconds), load.callers, { concurrency: "unbounded" })
  )

  // The impatient calls run in detached fibers, and we only count those in flight. A Set of the fibers would
  // keep the ones that have ended in memory for several garbage collections.
  let inFlight = 0
  const noneInFlight = Latch.makeUnsafe(true)
  const onCallEnded = () => {
    inFlight -= 1
    if (inFlight === 0) noneInFlight.openUnsafe()
  }
  for (const [second, rate] of rates.entries()) {
    for (let index = 0; index < rate; index++) {
      // The calls of each second are due at even intervals.
      const dueMillis = 1000 * (second + index / rate)
      while (nowMillis() < dueMillis) yield* Effect.sleep(tickMillis)
      if (inFlight === 0) noneInFlight.closeUnsafe()
      inFlight += 1
      const fiber = yield* Effect.forkDetach(Effect.tapDefect(callImpatiently(dueMillis), Effect.logError), {
        startImmediately: true
      })
      fiber.addObserver(onCallEnded)
    }
  }

  yield* noneInFlight.await
  yield* Fiber.join(patientCallers)
  return results
})
