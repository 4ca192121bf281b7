import { ByteSlab } from "@effect-raft/core/unstable"
/** Short ASCII texts as bytes, because `TextEncoder` would take longer than a node needs for the command. */

const slab = new ByteSlab()

export const toBytes = (ascii: string): Uint8Array => {
  const bytes = slab.take(ascii.length)
  for (let at = 0; at < ascii.length; at++) bytes[at] = ascii.charCodeAt(at)
  return bytes
}

export const fromBytes = (bytes: Uint8Array): string => String.fromCharCode(...bytes)
