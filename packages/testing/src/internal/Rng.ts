/** Seeded random numbers, so that a run with faults can be repeated. */

/** A 32-bit hash of a text (FNV-1a). */
export const hashText = (text: string): number => {
  let hash = 0x811c9dc5
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193)
  return hash >>> 0
}

/**
 * A small random number generator (mulberry32). The same seed gives the same numbers on every host.
 *
 * @since 0.1.0
 * @category models
 */
export class Rng {
  /** A 32-bit counter. Each draw advances it by a constant, and scrambles its bits to get the result. */
  private state = 0

  /**
   * Restarts the generator on one of the many sequences of `seed`. For example, the simulated network uses
   * one seed for each link and one sequence for each message, so that the faults of a message do not depend
   * on how many numbers were drawn for other messages.
   */
  reset(seed: number, sequence: number): void {
    // The factor is a prime near 2^32 divided by the golden ratio. It puts consecutive sequences far apart.
    this.state = (seed + Math.imul(sequence, 0x9e3779b1)) | 0
    this.next()
  }

  /** A number from 0 up to, but not including, 1. */
  next(): number {
    this.state = (this.state + 0x6d2b79f5) | 0
    let mixed = Math.imul(this.state ^ (this.state >>> 15), 1 | this.state)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000
  }

  /** True with this probability, from 0 to 1. A probability of 0 draws no number. */
  happens(probability: number): boolean {
    return probability > 0 && this.next() < probability
  }

  /** An integer from 0 up to, but not including, `bound`. */
  below(bound: number): number {
    return Math.floor(this.next() * bound)
  }

  /** An integer in the range, both ends included. A range with a single value draws no number. */
  within([least, most]: readonly [number, number]): number {
    return least >= most ? least : least + this.below(most - least + 1)
  }

  /** A random item from a non-empty list. */
  oneOf<A>(list: ReadonlyArray<A>): A {
    return list[this.within([0, list.length - 1])]!
  }
}

/**
 * Creates the random number generator for a seed.
 *
 * @since 0.1.0
 * @category constructors
 */
export const makeRng = (seed: string | number): Rng => {
  const rng = new Rng()
  rng.reset(hashText(String(seed)), 0)
  return rng
}
