/**
 * Digests of states: numbers that are equal for equal states, and almost certainly different for different
 * ones. They detect errors, but are not cryptographically secure.
 */
import * as Schema from "effect/Schema"
import { LogIndex } from "../../raft/model/LogIndex.ts"
import type { MachineId } from "../../raft/model/MachineId.ts"
import { Term } from "../../raft/model/Term.ts"
import { Platform } from "./Platform.ts"

/** The digest of each state machine, with its sessions and its schedule. */
export const MachineDigests = Schema.Array(Schema.Struct({ machine: Schema.String, digest: Schema.Natural }))
export type MachineDigests = typeof MachineDigests.Type

/** The digests after an entry, which a replay of the log must reach again, and where they were computed. */
export const RecordedDigests = Schema.Struct({
  index: LogIndex,
  term: Term,
  digests: MachineDigests,
  ...Platform.fields
})
export type RecordedDigests = typeof RecordedDigests.Type

/** The states of machines after one entry, whose digests are still to be computed. */
export type Captured = ReadonlyArray<{ readonly machine: string; readonly steps: Steps }>

/**
 * Computes a digest in steps of at most a few milliseconds, so that a large state does not block the event
 * loop. Call it until it returns the digest, a natural number.
 */
export type Steps = () => number | undefined

/**
 * FNV-1a has 32 bits. Two of them with different initial values are combined to a natural number of 53 bits.
 */
const prime = 0x01000193
const highBits = 2 ** 21

/** The digest of `bytes`. For bytes in several parts, pass the digest of the previous part as `begun`. */
export const ofBytes = (bytes: Uint8Array, begun = 0): number => {
  let low = 0x811c9dc5 ^ (begun >>> 0)
  let high = 0x9e3779b9 ^ Math.floor(begun / 2 ** 32)
  for (let at = 0; at < bytes.byteLength; at++) {
    low = Math.imul(low ^ bytes[at]!, prime)
    high = Math.imul(high ^ bytes[at]! ^ (low >>> 24), prime)
  }
  return ((high >>> 0) % highBits) * 2 ** 32 + (low >>> 0)
}

/** The id with which entries name this machine. */
export const machineIdOf = (name: string): MachineId =>
  1 + (ofBytes(new TextEncoder().encode(name)) % (2 ** 24 - 1))

/** The digest of a snapshot, one chunk per step. */
export const ofChunks = (chunks: Iterable<Uint8Array>): Steps => {
  const left = chunks[Symbol.iterator]()
  let digest = 0
  return () => {
    const next = left.next()
    if (next.done === true) return digest
    digest = ofBytes(next.value, digest)
    return undefined
  }
}

/** The digest of several parts, which are computed one after the other. */
export const combine = (parts: ReadonlyArray<Steps>): Steps => {
  let [done, digest] = [0, 0]
  return () => {
    const part = parts[done]?.()
    if (part !== undefined) {
      digest = ofBytes(new TextEncoder().encode(`${part}`), digest)
      done += 1
    }
    return done === parts.length ? digest : undefined
  }
}
