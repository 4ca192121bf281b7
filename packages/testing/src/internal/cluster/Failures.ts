/** What has gone wrong in the clusters of a test, and what the test has said that it expects to go wrong. */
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

export interface Failure {
  readonly property: string
  readonly detail: string
  readonly cause?: unknown
  /** Default: the last lines of the trace. */
  readonly events?: ReadonlyArray<string> | undefined
}

/**
 * A failure of one node or of its application. Unlike a violation of Raft's safety, a test may ask for it.
 */
export interface Incident extends Failure {
  readonly address: string
}

/** The number of events in a failure's message. */
export const shownEvents = 60

export class Failures {
  private readonly seed: string
  private readonly trace: TraceLog
  private readonly expectations = new Set<(incident: Incident) => boolean>()
  /** Only the first failure is kept, because later ones are usually its consequences. */
  first: Failed | undefined

  constructor(seed: string, trace: TraceLog) {
    this.seed = seed
    this.trace = trace
  }

  fail(failure: Failure): Failed {
    return (this.first ??= new Failed(failure, this.seed, failure.events ?? this.trace.lines(shownEvents)))
  }

  /** Fails, unless the incident is expected, or follows from a fault that the test has injected. */
  report(incident: Incident, isInjected = false): void {
    const claims = Array.from(this.expectations).filter((isExpected) => isExpected(incident))
    if (claims.length === 0 && !isInjected) this.fail(incident)
  }

  /**
   * Accepts the incidents for which `isExpected` returns true, until the returned function is called. It sees
   * all incidents.
   */
  expect(isExpected: (incident: Incident) => boolean): () => void {
    this.expectations.add(isExpected)
    return () => void this.expectations.delete(isExpected)
  }
}
