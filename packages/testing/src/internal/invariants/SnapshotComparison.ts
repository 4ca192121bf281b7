/**
 * Compares the snapshots that the services of different nodes hand in for one index. They have applied the
 * same commands, so a difference means that the service is not deterministic, or that its snapshots lack a
 * part of its state.
 */
import type { Raft } from "@effect-raft/core/Raft"
import * as Effect from "effect/Effect"
import * as Difference from "./Difference.ts"
import { Violation } from "./Invariant.ts"

/** A node that is further behind the others than this many of their snapshots is not compared. */
const maxKeptSnapshots = 100

/** Without `decode`, the bytes are compared. */
export const make = (
  decode: ((snapshot: Uint8Array) => unknown) | undefined,
  violate: (violation: Violation) => never,
  onCompared?: () => void
) => {
  const kept = new Map<number, { readonly nodeId: string; readonly bytes: Uint8Array }>()
  let hasCompared = false

  const add = (nodeId: string, index: number, bytes: Uint8Array): void => {
    const first = kept.get(index)
    if (first === undefined) {
      kept.set(index, { nodeId, bytes })
      if (kept.size > maxKeptSnapshots) kept.delete(Math.min(...kept.keys()))
      return
    }
    if (first.nodeId !== nodeId) {
      hasCompared = true
      onCompared?.()
    }
    const difference = decode
      ? Difference.find(decode(bytes), decode(first.bytes))
      : findByte(bytes, first.bytes)
    if (difference === undefined) return
    const { path, values } = difference
    const other = first.nodeId === nodeId ? "its earlier one" : `${first.nodeId}'s`
    const detail = `its snapshot at index ${index} differs from ${other}: ${path} is ${values[0]} here, and ${values[1]} there`
    const causes =
      "Either applying a command is not deterministic, or one of the nodes restored a snapshot that is missing part of the state " +
      '(search the trace for "Restored")'
    violate(new Violation("Divergence", nodeId, `${detail}.\n${causes}`))
  }

  return {
    /** The same node, whose snapshots are compared once it has accepted them. */
    watch: (raft: Raft["Service"]): Raft["Service"] => ({
      ...raft,
      snapshot: (index, snapshot) =>
        Effect.suspend(() => {
          const bytes = snapshot instanceof Uint8Array ? new Uint8Array(snapshot) : snapshot
          return Effect.map(raft.snapshot(index, snapshot), () => add(raft.nodeId, index, bytes))
        })
    }),
    checkAtEnd: (groupId: string | undefined): void => {
      if (!hasCompared)
        throw new Error(groupId === undefined ? nothingCompared : `In group ${groupId}, ${nothingCompared}`)
    }
  }
}

export const nothingCompared =
  "compareSnapshots had nothing to compare, because no two nodes had a snapshot for the same index. Have the service take a " +
  "snapshot every few indexes, at the same indexes on all nodes, and run enough commands"

/** How many bytes are shown on each side of the first that differs. */
const shownBytes = 40

const findByte = (one: Uint8Array, other: Uint8Array): Difference.Difference | undefined => {
  let at = 0
  while (at < one.byteLength && one[at] === other[at]) at += 1
  if (at === one.byteLength && at === other.byteLength) return undefined
  const show = (bytes: Uint8Array) => {
    const text = new TextDecoder().decode(bytes.subarray(Math.max(0, at - shownBytes), at + shownBytes))
    return `…${text.replaceAll(/\p{Cc}/gu, (control) => JSON.stringify(control).slice(1, -1))}…`
  }
  return { path: `the data around byte ${at}`, values: [show(one), show(other)] }
}
