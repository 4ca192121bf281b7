/**
 * Converts the values that simulated clients write, which are short ASCII texts, to bytes and back.
 *
 * `TextEncoder` would slow the simulation down, because one call of it takes longer than a simulated node
 * needs for the whole command. These functions don't work for other text: they treat each character as one
 * byte.
 */
import { ByteSlab } from "@effect-raft/core/unstable"

/** Hands out small arrays as slices of a larger buffer, which is faster than allocating each one. */
const slab = new ByteSlab()

export const toBytes = (ascii: string): Uint8Array => {
  const bytes = slab.take(ascii.length)
  for (let index = 0; index < ascii.length; index++) bytes[index] = ascii.charCodeAt(index)
  return bytes
}

export const fromBytes = (bytes: Uint8Array): string => String.fromCharCode(...bytes)
