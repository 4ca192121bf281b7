/**
 * Watches the handlers of the jobs in `Outbox.ts`, and finds any start that its lane should have prevented.
 * Each leader counts for itself, so limits, rates and the waits after a `RetryAfter` are checked within one
 * term. Only a pause must also hold under later leaders.
 */
import type { Lane } from "@effect-raft/core/StateMachine"
import * as Effect from "effect/Effect"
import type { Job, JobName, Tenant } from "./Outbox.ts"

const lanes = {
  single: { limit: 1 },
  double: { limit: 2 },
  rated: { limit: 3, perSecond: 5 },
  leaving: { limit: 2 }
} satisfies Record<Tenant, Lane>

export const toLane = ({ priority, tenant }: Job): Lane => ({ key: tenant, priority, ...lanes[tenant] })

/** This is below the sum of the limits, so that lanes also compete for slots. */
export const concurrency = 4

/** The `after` of each `RetryAfter`. */
export const retryAfterMillis = 400

/**
 * The share of a wait that must have passed. A rate has a tolerance of a fifth, and the clock of a leader can
 * run faster than the simulation's.
 */
const leastShare = 0.7

/** One call of a handler. */
export interface Start {
  readonly name: JobName
  readonly job: Job
  readonly term: number
  readonly atMillis: number
}

export class LaneCheck {
  /** Describes the first start that was not allowed. */
  problem: string | undefined
  /** How often the starts have come up against each bound. */
  readonly reached = { lanesAtLimit: 0, namesAtConcurrency: 0, startsAtRate: 0, startsAfterRetryAfter: 0 }
  private readonly running = new Set<Start>()
  // These two are by `toLaneInTerm`.
  private readonly lastStartMillis = new Map<string, number>()
  private readonly lastRetryAfter = new Map<string, { readonly start: Start; readonly atMillis: number }>()
  /** When each job last asked to wait, by `toJobInTerm`. */
  private readonly lastWaitMillis = new Map<string, number>()
  /** The job's name and the tenant of the lane that the operator is resuming. */
  private releasing: string | undefined
  /** The confirmed pauses that the operator has not yet begun to resume, by the job's name and the tenant. */
  private readonly pauses = new Map<string, Pick<Start, "atMillis" | "term">>()

  onStart(start: Start): void {
    this.running.add(start)
    for (const check of [
      this.checkLimits,
      this.checkRate,
      this.checkRetryAfter,
      this.checkOwnWait,
      this.checkPause
    ]) {
      const problem = check(start)
      if (problem !== undefined)
        this.problem ??= `${start.job.key} has started at ${start.atMillis} ms in ${toLaneInTerm(start)} ${problem}`
    }
  }

  onEnd(start: Start): void {
    this.running.delete(start)
  }

  onRetryAfter(start: Start, atMillis: number): void {
    this.lastRetryAfter.set(toLaneInTerm(start), { start, atMillis })
    this.lastWaitMillis.set(toJobInTerm(start), atMillis)
  }

  onPaused(name: JobName, tenant: Tenant, since: Pick<Start, "atMillis" | "term">): void {
    this.pauses.set(`${name} ${tenant}`, since)
  }

  onResuming(name: JobName, tenant: Tenant): void {
    this.pauses.delete(`${name} ${tenant}`)
  }

  /** Runs a call that resumes a lane, which ends its wait after a `RetryAfter`. */
  whileReleasing<A, E>(name: JobName, tenant: Tenant, call: Effect.Effect<A, E>): Effect.Effect<A, E> {
    const begin = Effect.sync(() => {
      this.releasing = `${name} ${tenant}`
    })
    const end = Effect.sync(() => {
      this.releasing = undefined
      for (const [key, { start }] of this.lastRetryAfter)
        if (start.name === name && start.job.tenant === tenant) this.lastRetryAfter.delete(key)
    })
    return Effect.ensuring(Effect.andThen(begin, call), end)
  }

  private readonly checkLimits = ({ job, name, term }: Start): string | undefined => {
    const ofName = Array.from(this.running).filter((other) => other.name === name && other.term === term)
    const inLane = ofName.filter((other) => other.job.tenant === job.tenant).length
    const { limit } = lanes[job.tenant]
    // Any start fills a lane with a limit of 1, so that would prove nothing.
    if (inLane === limit && limit > 1) this.reached.lanesAtLimit += 1
    if (ofName.length === concurrency) this.reached.namesAtConcurrency += 1
    if (inLane > limit) return `above its limit of ${limit}`
    return ofName.length > concurrency ? `above the concurrency of ${concurrency}` : undefined
  }

  private readonly checkRate = (start: Start): string | undefined => {
    const { perSecond } = toLane(start.job)
    if (perSecond === undefined) return undefined
    const sinceMillis = start.atMillis - (this.lastStartMillis.get(toLaneInTerm(start)) ?? -Infinity)
    this.lastStartMillis.set(toLaneInTerm(start), start.atMillis)
    const gapMillis = 1_000 / perSecond
    if (sinceMillis <= gapMillis) this.reached.startsAtRate += 1
    return sinceMillis < leastShare * gapMillis ? `only ${sinceMillis} ms after the last start` : undefined
  }

  private readonly checkRetryAfter = (start: Start): string | undefined => {
    if (this.releasing === `${start.name} ${start.job.tenant}`) return undefined
    const sinceMillis = start.atMillis - (this.lastRetryAfter.get(toLaneInTerm(start))?.atMillis ?? -Infinity)
    // Within the same millisecond, the leader may have started the job before it saw the failure.
    if (sinceMillis === 0 || sinceMillis > retryAfterMillis) return undefined
    this.reached.startsAfterRetryAfter += 1
    return sinceMillis < leastShare * retryAfterMillis
      ? `only ${sinceMillis} ms after a RetryAfter`
      : undefined
  }

  /** The job that has asked to wait does so even if the operator resumes its lane. */
  private readonly checkOwnWait = (start: Start): string | undefined => {
    const sinceMillis = start.atMillis - (this.lastWaitMillis.get(toJobInTerm(start)) ?? -Infinity)
    return sinceMillis < leastShare * retryAfterMillis
      ? `only ${sinceMillis} ms after its own RetryAfter`
      : undefined
  }

  private readonly checkPause = ({ atMillis, job, name, term }: Start): string | undefined => {
    const pause = this.pauses.get(`${name} ${job.tenant}`)
    // The leader of an earlier term may be cut off, and know nothing of the pause.
    const isPaused = pause !== undefined && term >= pause.term && atMillis > pause.atMillis
    return isPaused ? `although it has been paused since ${pause.atMillis} ms` : undefined
  }
}

const toJobInTerm = ({ job, term }: Start): string => `${job.key} in term ${term}`

const toLaneInTerm = ({ job, name, term }: Start): string =>
  `the lane ${job.tenant} of ${name} in term ${term}`
