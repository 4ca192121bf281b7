/**
 * Collects what goes wrong in the clusters of a test, and decides whether it fails the test. Each `Testbed`
 * has one {@link Failures}, which all of its clusters share.
 *
 * A {@link Failure}, such as a violation of Raft's safety, always fails the test. An {@link Incident} fails it
 * only if it is unexpected. Nothing here throws: the first failure is recorded, and `Testbed.check` dies with
 * it when the test waits for its cluster, or ends.
 */
import type { TraceLog } from "./TraceLog.ts"

/** A check of the test kit has failed. The message has the seed and the last events. */
export class Failed extends Error {
  override readonly name = "Failed"
  /** The kind of failure: an invariant's name, "Breakdown", "App", "Liveness", … */
  readonly property: string
  /** The message without the seed and the events. */
  readonly detail: string
  /** The lines of the trace that lead up to the failure. */
  readonly events: ReadonlyArray<string>

  constructor({ cause, detail, property }: Failure, seed: string, events: ReadonlyArray<string>) {
    super([detail, `seed: ${seed}`, ...events].join("\n"), cause === undefined ? undefined : { cause })
    this.property = property
    this.detail = detail
    this.events = events
  }
}

/** What a check has found. {@link Failed} is the error that is made from it, and explains the fields. */
export interface Failure {
  readonly property: string
  readonly detail: string
  readonly cause?: unknown
  /** Default: the last lines of the trace at the time when the failure is recorded. */
  readonly events?: ReadonlyArray<string> | undefined
}

/**
 * A failure of one node or of its application. Unlike a violation of Raft's safety, it may be what a test
 * expects.
 */
export interface Incident extends Failure {
  /** The address of the node: `n1`, or `g1/n1` in the group `g1`. */
  readonly address: string
}

/** The number of events in a failure's message. */
export const shownEvents = 60

export class Failures {
  private readonly seed: string
  private readonly trace: TraceLog
  /** The predicates that were passed to `expect`, and have not been withdrawn. */
  private readonly expectations = new Set<(incident: Incident) => boolean>()
  /** Only the first failure is kept, because later ones are usually its consequences. */
  first: Failed | undefined

  constructor(seed: string, trace: TraceLog) {
    this.seed = seed
    this.trace = trace
  }

  /** Fails the test. Returns the test's first failure, which may be an earlier one than `failure`. */
  fail(failure: Failure): Failed {
    this.first ??= new Failed(failure, this.seed, failure.events ?? this.trace.lines(shownEvents))
    return this.first
  }

  /**
   * Fails the test, unless the incident is expected. `isInjected` says that it follows from a fault that the
   * test has injected, which does not fail the test either.
   */
  report(incident: Incident, isInjected = false): void {
    // Ask every predicate, even after a match, because a predicate may record that its expectation was met.
    const matching = Array.from(this.expectations).filter((isExpected) => isExpected(incident))
    if (matching.length === 0 && !isInjected) this.fail(incident)
  }

  /**
   * Accepts the incidents for which `isExpected` returns true, until the returned function is called.
   * `isExpected` is called for every incident, including those that are accepted for another reason.
   */
  expect(isExpected: (incident: Incident) => boolean): () => void {
    this.expectations.add(isExpected)
    return () => {
      this.expectations.delete(isExpected)
    }
  }
}
