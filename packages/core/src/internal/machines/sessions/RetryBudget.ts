/**
 * Decides whether a session sends a command again that was refused with `Overloaded`.
 *
 * After a burst, or with a fixed number of callers, a retry is right: the queue is being worked off, and the command will get
 * its turn. In a rush it is wrong, because more calls keep arriving than can be served, and each retry adds to them. A session
 * tells the two apart by what happens while the command backs off, like the adaptive throttling in Google's SRE book
 * (chapter 21).
 */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"

/** The backoff after a refusal is between half of this and this. The session adds its own, growing delay. */
export const maxBackoffMillis = 100

/** There may be this many new calls for each answer. */
const callsPerAnswer = 1.5

/** So few new calls say nothing. */
const fewCalls = 2

export class RetryBudget {
  /** The session counts its new calls, and their answers. */
  calls = 0
  answers = 0

  /** Backs off, and then says whether the command may be sent again. */
  readonly mayRetry: Effect.Effect<boolean> = Effect.flatMap(Random.next, (jitter) => {
    const before = { calls: this.calls, answers: this.answers }
    return Effect.map(Effect.sleep(Math.round((maxBackoffMillis * (1 + jitter)) / 2)), () => {
      const answers = this.answers - before.answers
      // If nothing is answered, the cluster is not busy but blocked, as by a migration. Commands wait for that to end.
      return answers === 0 || this.calls - before.calls <= callsPerAnswer * answers + fewCalls
    })
  })
}
