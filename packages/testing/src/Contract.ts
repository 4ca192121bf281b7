/**
 * What the test suites for adapters have in common: `RaftStorageContract`, `RaftTransportContract` and
 * `OnDiskStateMachineContract`.
 *
 * @since 0.1.0
 */
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"

/**
 * An adapter does not meet a requirement of its port.
 *
 * @since 0.1.0
 * @category errors
 */
export class ContractViolation extends Schema.TaggedError<ContractViolation>()("ContractViolation", {
  detail: Schema.String
}) {
  override get message() {
    return `Broken contract: ${this.detail}`
  }
}

/**
 * One requirement. `run` fails or dies if it is not met. `E` is the port's error type.
 *
 * @since 0.1.0
 * @category models
 */
export interface Case<E, R = never> {
  readonly name: string
  readonly run: Effect.Effect<void, ContractViolation | E, R>
}
