/**
 * Notices that a service waits for a callback from outside the simulation, such as that of a socket or a real
 * timer. A run is one synchronous call, so that callback never comes. The runtime alone cannot tell that the
 * service is stuck, because Raft's timers keep it busy. The run would fail much later for a lack of liveness,
 * and send its reader looking for a bug that is not there. So `ServiceSimulation` lets this class replace
 * such a failure with one that names the cause.
 *
 * A wait for a promise is noticed at once, by `Promises.ts`.
 */
import * as Clock from "effect/Clock"
import type * as Context from "effect/Context"
import { Failed } from "../cluster/Failures.ts"
import { addSupervisor, watchOutsideWaits } from "../time/Time.ts"

/**
 * How long a wait must last to be suspect: ten seconds of virtual time. An `Effect.callback` is legitimate if
 * another fiber resumes it, and nothing else distinguishes the two. So only a long wait counts, and only in a
 * run that has failed with one of the `livenessProperties`.
 */
const suspectNanos = 10_000_000_000n

const livenessProperties = ["Liveness", "Every call ends"]

/** What the author of a service can do instead of waiting for something outside the simulation. */
export const realIoAdvice =
  "Keep the data on RaftTest.Disk, or test real I/O with makeOnDisk, or with makeService and holdClock"

export class OutsideWaits {
  /**
   * For each fiber that is waiting for a callback, a function that tells whether it has waited long by now.
   */
  private readonly waiting = new Map<unknown, () => boolean>()
  /** Whether a wait that is now over had lasted long. */
  private hasWaitedLong = false

  /** Adds this watcher to the services of a run. */
  install(context: Context.Context<never>): Context.Context<never> {
    const supervisor = watchOutsideWaits({
      onBegin: (fiber) => {
        const clock = fiber.getRef(Clock.Clock)
        const beganNanos = clock.monotonicTimeNanosUnsafe()
        this.waiting.set(fiber, () => clock.monotonicTimeNanosUnsafe() - beganNanos >= suspectNanos)
      },
      onEnd: (fiber) => {
        const isLong = this.waiting.get(fiber)
        if (isLong !== undefined && isLong()) this.hasWaitedLong = true
        this.waiting.delete(fiber)
      }
    })
    return addSupervisor(context, supervisor)
  }

  /**
   * Returns a `Stuck` failure if a long wait is the likely cause of `failure`, and otherwise `failure`
   * itself.
   */
  explain(failure: Failed, seed: string): Failed {
    const isStuck = this.hasWaitedLong || Array.from(this.waiting.values()).some((isLong) => isLong())
    if (!isStuck || !livenessProperties.includes(failure.property)) return failure
    const detail =
      "Your code is stuck waiting for a callback. A simulation runs in one synchronous call, so it cannot wait for " +
      `a socket or a real timer. ${realIoAdvice}.\nAs a result: ${failure.detail}`
    return new Failed({ property: "Stuck", detail }, seed, failure.events)
  }
}
