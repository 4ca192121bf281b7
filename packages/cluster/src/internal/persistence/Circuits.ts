/**
 * The state of Effect's `CircuitBreakerStore`, with the rules of Effect's stores and the log's time.
 *
 * A circuit without a record is closed. Each change of its state has the index of its command as a new generation, so that the
 * outcomes of calls that began before are ignored.
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import { ExpiringRecords } from "./ExpiringRecords.ts"

const Millis = Schema.Finite.check(Schema.isBetween({ minimum: 0, maximum: 1e15 }))

const State = Schema.TaggedUnion({
  Closed: {
    /** The failures since the last success. */
    failures: Schema.Natural,
    /** The last outcomes, the newest at the end: 1 is a failure, 0 a success. */
    outcomes: Schema.String,
    /** When the openings are forgotten. */
    resetMillis: Schema.Finite
  },
  Open: { untilMillis: Schema.Finite },
  /** One call tries whether the circuit can be closed. Another one may take its place after `probeUntilMillis`. */
  HalfOpen: { probeUntilMillis: Schema.Finite }
})

export const Circuit = Schema.TaggedStruct("Circuit", {
  key: Schema.String,
  generation: Schema.Natural,
  state: State,
  /** How often it opened since it was last closed for long enough, and how long the last time. */
  openings: Schema.Natural,
  openMillis: Schema.Finite,
  expiresMillis: Schema.Finite
})
export type Circuit = typeof Circuit.Type

const TripPolicy = Schema.TaggedUnion({
  Consecutive: { failures: Schema.Finite },
  Rate: {
    threshold: Schema.Finite,
    minimumCalls: Schema.Finite,
    size: Schema.Finite.check(Schema.isBetween({ minimum: 1, maximum: 10_000 }))
  }
})
type TripPolicy = typeof TripPolicy.Type

export const Admission = Schema.TaggedUnion({
  Admitted: {
    generation: Schema.Natural,
    isProbe: Schema.Boolean,
    openings: Schema.Natural,
    /** Whether the circuit was open until now. */
    wasOpen: Schema.Boolean
  },
  Open: { retryAfterMillis: Schema.Finite },
  HalfOpen: {}
})
export type Admission = typeof Admission.Type

export const OutcomeReport = {
  key: Schema.String,
  generation: Schema.Natural,
  outcome: Schema.Literals(["Success", "Failure", "Ignored"]),
  policy: TripPolicy,
  /** How long the circuit is open if this outcome opens it. */
  openMillis: Millis
}
export type OutcomeReport = Schema.Struct.Type<typeof OutcomeReport>

/** A change of the state by an outcome. */
export const Transition = Schema.Struct({
  from: Schema.Literals(["Closed", "HalfOpen"]),
  to: Schema.Literals(["Open", "Closed"]),
  openings: Schema.Natural
})
export type Transition = typeof Transition.Type

/** How long a probe keeps its place without a renewal. */
export const probeMillis = 10_000

/** How long an unused circuit is kept. */
const idleMillis = 60 * 60 * 1000

const maxBytes = 32 * 1024 * 1024

/** There are too many circuits. Nothing was changed. */
export class CircuitsFull extends Schema.TaggedError<CircuitsFull>()("CircuitsFull", {}) {
  override get message() {
    return `The circuits that had failures take ${maxBytes / 1024 / 1024} MiB, the largest size. Use fewer keys`
  }
}

type Time = Pick<ApplyMeta, "index" | "timestampMillis">

export class Circuits {
  private readonly all: ExpiringRecords<Circuit>

  constructor(limitBytes = maxBytes) {
    this.all = new ExpiringRecords({
      maxBytes: limitBytes,
      keyOf: ({ key }) => key,
      bytesOf: ({ key, state }) => key.length + (state._tag === "Closed" ? state.outcomes.length : 0)
    })
  }

  records(): Iterable<Circuit> {
    return this.all.records()
  }

  restore(circuit: Circuit): void {
    this.all.set(circuit)
  }

  /** The circuit at `nowMillis`. */
  get(key: string, nowMillis: number): Circuit {
    return this.all.get(key, nowMillis) ?? closed(key)
  }

  /** Asks to make a call. */
  admit(key: string, { index, timestampMillis: now }: Time): Admission {
    const circuit = this.get(key, now)
    const { generation, openings, state } = circuit
    const admitted = { _tag: "Admitted", generation, openings, isProbe: false, wasOpen: false } as const
    if (state._tag === "Closed") {
      if (openings === 0 || now < state.resetMillis) return admitted
      this.restore({ ...circuit, openings: 0 })
      return { ...admitted, openings: 0 }
    }
    if (state._tag === "Open" && now < state.untilMillis)
      return { _tag: "Open", retryAfterMillis: state.untilMillis - now }
    if (state._tag === "HalfOpen" && now < state.probeUntilMillis) return { _tag: "HalfOpen" }
    this.restore(probing({ ...circuit, generation: index }, now))
    return { ...admitted, generation: index, isProbe: true, wasOpen: state._tag === "Open" }
  }

  /** Keeps the place of a probe. Returns whether it still had it. */
  renewProbe(key: string, generation: number, { timestampMillis: now }: Time): boolean {
    const circuit = this.get(key, now)
    if (circuit.generation !== generation || circuit.state._tag !== "HalfOpen") return false
    this.restore(probing(circuit, now))
    return true
  }

  /** Reports the outcome of a call, and returns the transition that follows, if any. */
  record(report: OutcomeReport, { index, timestampMillis: now }: Time): Transition | CircuitsFull | null {
    const circuit = this.get(report.key, now)
    if (!matters(circuit, report)) return null
    const { openings, state } = circuit
    const next = { ...circuit, generation: index, expiresMillis: now + idleMillis }
    const opened = { _tag: "Open", untilMillis: now + report.openMillis } as const
    const open = (from: Transition["from"]): Transition | CircuitsFull => {
      const { openMillis } = report
      const expiresMillis = opened.untilMillis + idleMillis
      const circuit = { ...next, state: opened, openings: openings + 1, openMillis, expiresMillis }
      return this.put(circuit, now) ?? Transition.make({ from, to: "Open", openings: openings + 1 })
    }
    if (state._tag === "Closed") {
      const counted = count(state, report)
      if (trips(counted, report.policy)) return open("Closed")
      return this.put({ ...next, generation: circuit.generation, state: counted }, now) ?? null
    }
    switch (report.outcome) {
      case "Failure":
        return open("HalfOpen")
      case "Ignored":
        // The next call is the probe.
        return this.put({ ...next, state: { _tag: "HalfOpen", probeUntilMillis: now } }, now) ?? null
      case "Success": {
        const resetMillis = now + circuit.openMillis
        this.restore({ ...next, state: { _tag: "Closed", failures: 0, outcomes: "", resetMillis } })
        return Transition.make({ from: "HalfOpen", to: "Closed", openings })
      }
    }
  }

  private put(circuit: Circuit, nowMillis: number): CircuitsFull | undefined {
    return this.all.add([circuit], nowMillis) ? undefined : new CircuitsFull()
  }
}

/** Whether an outcome changes a circuit. Most do not, and then need no command. */
export const matters = (
  { generation, state }: Pick<Circuit, "generation" | "state">,
  report: Pick<OutcomeReport, "generation" | "outcome" | "policy">
): boolean => {
  if (generation !== report.generation || state._tag === "Open") return false
  if (state._tag === "HalfOpen") return true
  if (report.outcome === "Ignored") return false
  return report.outcome === "Failure" || report.policy._tag === "Rate" || state.failures > 0
}

const closed = (key: string): Circuit => ({
  _tag: "Circuit",
  key,
  generation: 0,
  state: { _tag: "Closed", failures: 0, outcomes: "", resetMillis: 0 },
  openings: 0,
  openMillis: 0,
  expiresMillis: 0
})

const probing = (circuit: Circuit, nowMillis: number): Circuit => ({
  ...circuit,
  state: { _tag: "HalfOpen", probeUntilMillis: nowMillis + probeMillis },
  expiresMillis: nowMillis + probeMillis + idleMillis
})

type Closed = Extract<Circuit["state"], { readonly _tag: "Closed" }>

const count = (state: Closed, { outcome, policy }: OutcomeReport): Closed => {
  const isFailure = outcome === "Failure"
  return {
    ...state,
    failures: isFailure ? state.failures + 1 : 0,
    outcomes:
      policy._tag === "Rate" ? `${state.outcomes}${isFailure ? 1 : 0}`.slice(-policy.size) : state.outcomes
  }
}

const trips = ({ failures, outcomes }: Closed, policy: TripPolicy): boolean => {
  if (policy._tag === "Consecutive") return failures >= policy.failures
  const failed = outcomes.replaceAll("0", "").length
  return outcomes.length >= policy.minimumCalls && failed > 0 && failed / outcomes.length >= policy.threshold
}
