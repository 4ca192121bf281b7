/**
 * Effect's `CircuitBreakerStore` on the replicated state machine: when a service fails for one process, the others do not call it
 * either.
 *
 * A call through a closed circuit reads the state twice. It writes only if it fails, if the one before it has failed, or if the
 * policy is a rate. If the cluster has no leader, a call waits for a second, and `onStoreError` decides.
 *
 * @example
 * ```ts
 * import { Layer } from "effect"
 * import { CircuitBreaker } from "effect/persistence"
 * import { ClusterMachine, RaftCircuitBreaker } from "@effect-raft/cluster"
 *
 * const layer = CircuitBreaker.layer({ tripPolicy: CircuitBreaker.consecutive(5), openDuration: "30 seconds" }).pipe(
 *   Layer.provide(RaftCircuitBreaker.layer),
 *   Layer.provide(ClusterMachine.layerMemory)
 * )
 * ```
 *
 * @since 0.1.0
 */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import { ClusterMachine } from "./ClusterMachine.ts"
import { limited, toMillis } from "./internal/persistence/Calls.ts"
import { type Circuit, matters, probeMillis } from "./internal/persistence/Circuits.ts"

type Store = CircuitBreaker.CircuitBreakerStore["Service"]

/**
 * The circuit breakers of all processes, in the state machine.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer: Layer.Layer<CircuitBreaker.CircuitBreakerStore, never, ClusterMachine> = Layer.effect(
  CircuitBreaker.CircuitBreakerStore,
  Effect.map(ClusterMachine, (machine) => CircuitBreaker.CircuitBreakerStore.of(make(machine)))
)

const make = (machine: ClusterMachine["Service"]): Store => {
  const read = (key: string) =>
    Effect.flatMap(Clock.currentTimeMillis, (nowMillis) =>
      // As in the commands, whose encoding replaces half of a surrogate pair.
      Effect.map(call(machine.Circuit({ key: key.toWellFormed(), nowMillis })), (circuit) => ({
        circuit,
        nowMillis
      }))
    )

  const keepProbe = (key: string, generation: number) =>
    call(machine.RenewProbe({ key, generation })).pipe(
      Effect.catch((error) =>
        Effect.as(Effect.logWarning("Cannot renew the probe of a circuit", error), true)
      ),
      Effect.delay(probeMillis / 3),
      Effect.repeat({ while: (isKept) => isKept })
    )

  return {
    admit: Effect.fnUntraced(function* (key) {
      const { circuit, nowMillis } = yield* read(key)
      const { generation, openings } = circuit
      if (isClosed(circuit, nowMillis))
        return { generation, probe: false, consecutiveOpenings: openings, transition: undefined }
      yield* refuse(circuit, nowMillis)
      const admission = yield* call(machine.AdmitCall({ key }))
      switch (admission._tag) {
        case "Open":
          return yield* open(key, admission.retryAfterMillis)
        case "HalfOpen":
          return yield* halfOpen(key)
        case "Admitted": {
          if (admission.isProbe)
            yield* keepProbe(key, admission.generation).pipe(Effect.interruptible, Effect.forkScoped)
          return {
            generation: admission.generation,
            probe: admission.isProbe,
            consecutiveOpenings: admission.openings,
            transition: admission.wasOpen ? { key, from: "Open", to: "HalfOpen" } : undefined
          }
        }
      }
    }),

    record: Effect.fnUntraced(function* ({ generation, key, openFor, outcome, tripPolicy: policy }) {
      const report = { key, generation, outcome, policy, openMillis: toMillis(openFor) }
      const { circuit } = yield* read(key)
      if (!matters(circuit, report)) return undefined
      const transition = yield* call(machine.RecordOutcome(report))
      if (transition === null) return undefined
      const { from, openings, to } = transition
      return to === "Closed"
        ? { key, from: "HalfOpen", to }
        : { key, from, to, retryAfter: openFor, consecutiveOpenings: openings }
    }),

    state: (key) =>
      Effect.map(read(key), ({ circuit: { openings, state }, nowMillis }) => {
        switch (state._tag) {
          case "Closed":
            return { _tag: "Closed", key }
          case "Open": {
            const retryAfter = Duration.millis(Math.max(0, state.untilMillis - nowMillis))
            return { _tag: "Open", key, retryAfter, consecutiveOpenings: openings }
          }
          case "HalfOpen":
            return {
              _tag: "HalfOpen",
              key,
              probing: state.probeUntilMillis > nowMillis,
              consecutiveOpenings: openings
            }
        }
      })
  }
}

/** Whether a call may be made without a change of the state. */
const isClosed = ({ openings, state }: Circuit, nowMillis: number): boolean =>
  state._tag === "Closed" && (openings === 0 || nowMillis < state.resetMillis)

/**
 * Refuses a call if the circuit is certainly not closed. Where the clock of this process may be wrong, the time of the log
 * decides.
 */
const refuse = ({ key, openMillis, state }: Circuit, nowMillis: number) => {
  const isWithin = (endMillis: number, durationMillis: number) =>
    nowMillis < endMillis && endMillis <= nowMillis + durationMillis
  if (state._tag === "Open" && isWithin(state.untilMillis, openMillis))
    return open(key, state.untilMillis - nowMillis)
  return state._tag === "HalfOpen" && isWithin(state.probeUntilMillis, probeMillis)
    ? halfOpen(key)
    : Effect.void
}

const open = (key: string, retryAfterMillis: number) =>
  Effect.fail(
    new CircuitBreaker.CircuitBreakerError({
      reason: new CircuitBreaker.CircuitOpen({ key, retryAfter: Duration.millis(retryAfterMillis) })
    })
  )

const halfOpen = (key: string) =>
  Effect.fail(new CircuitBreaker.CircuitBreakerError({ reason: new CircuitBreaker.CircuitHalfOpen({ key }) }))

const call = <A, E extends Error>(effect: Effect.Effect<A, E>) =>
  Effect.mapError(limited(effect, "1 second"), (cause) => {
    const message = `Cannot ask the cluster for the state of a circuit: ${cause.message}`
    return new CircuitBreaker.CircuitBreakerError({
      reason: new CircuitBreaker.CircuitBreakerStoreError({ message, cause })
    })
  })
