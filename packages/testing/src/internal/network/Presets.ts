/**
 * The settings of a simulated link as users write them, and three ready-made sets of them. The module
 * `Faults` exports these. `LinkFaults` validates the settings and fills in their defaults.
 */
import type * as Duration from "effect/Duration"

/**
 * How a link treats messages. Probabilities are from 0 to 1. By default nothing is delayed, lost or
 * duplicated.
 *
 * @since 0.1.0
 * @category models
 */
export interface LinkSettings {
  /** Each request is delayed by a random time in this range. */
  readonly requestDelay?: readonly [min: Duration.Input, max: Duration.Input] | undefined
  /** Each reply is delayed by a random time in this range. */
  readonly replyDelay?: readonly [min: Duration.Input, max: Duration.Input] | undefined
  /** The probability that a request is lost. */
  readonly requestLoss?: number | undefined
  /** The probability that a reply is lost. */
  readonly replyLoss?: number | undefined
  /** The probability that a message arrives twice, each time with its own delay. */
  readonly duplication?: number | undefined
  /** The probability that a request is held back for a further `holdTime`, so that later ones overtake it. */
  readonly heldRequests?: number | undefined
  /** The probability that a reply is held back for a further `holdTime`. */
  readonly heldReplies?: number | undefined
  /** A message that is held back waits for a random time in this range. Default: 200 to 2,200 ms. */
  readonly holdTime?: readonly [min: Duration.Input, max: Duration.Input] | undefined
  /**
   * Whether messages arrive in order, as over TCP: a delay then also delays the later messages. Default:
   * false.
   */
  readonly inOrder?: boolean | undefined
}

/**
 * A link that delivers every message once, without delay.
 *
 * @since 0.1.0
 * @category functions
 */
export const reliable: LinkSettings = {}

/**
 * The unreliable network of the MIT 6.5840 labs: requests are delayed by up to 26 ms, and a tenth of all
 * messages are lost.
 *
 * @since 0.1.0
 * @category functions
 */
export const unreliable: LinkSettings = { requestDelay: [0, "26 millis"], requestLoss: 0.1, replyLoss: 0.1 }

/**
 * The long reordering mode of the MIT 6.5840 labs: like `unreliable`, but two thirds of the replies are also
 * held back.
 *
 * @since 0.1.0
 * @category functions
 */
export const longReordering: LinkSettings = { ...unreliable, heldReplies: 2 / 3 }
