/**
 * The snapshots on the fake disk of a `SimulatedNode`.
 *
 * A snapshot is _unfinished_ once the node has taken it, or has received all of its chunks from a leader. It
 * becomes durable only when the test calls `finish`, so a test can crash the node in between. Only the newest
 * durable snapshot is kept.
 *
 * The content of a snapshot is the list of the terms of all entries that it covers, and is sent as JSON. So a
 * test can compare the snapshot from which a state machine is restored with the committed entries.
 */
import type { InstallSnapshot } from "@effect-raft/core/internal/raft/model/RaftMessage"
import type { SnapshotReceived, SnapshotTaken } from "@effect-raft/core/internal/raft/consensus/Event"
import type { EntryId, SnapshotMeta } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"

export interface WholeSnapshot {
  readonly meta: SnapshotMeta
  /** The terms of the entries that the snapshot covers: element 0 is for index 1. */
  readonly terms: ReadonlyArray<number>
}

interface Unfinished {
  readonly snapshot: WholeSnapshot
  /** The event that reports the durable snapshot to the node. */
  readonly event: SnapshotTaken | SnapshotReceived
}

/** The beginning of a snapshot that a leader is still sending. */
interface PartialSnapshot {
  readonly id: string
  bytes: ReadonlyArray<number>
}

export class SimulatedSnapshots {
  /** The newest durable snapshot. */
  newest: WholeSnapshot | undefined
  /** Snapshots that are complete but not yet durable, oldest first. */
  unfinished: Array<Unfinished> = []
  private partial: PartialSnapshot | undefined

  constructor(newest: SnapshotMeta | undefined) {
    this.newest = newest === undefined ? undefined : { meta: newest, terms: placeholderTerms(newest) }
  }

  /** The content of the newest durable snapshot. It is empty if there is none. */
  get newestTerms(): ReadonlyArray<number> {
    return this.newest?.terms ?? []
  }

  /** The newest durable snapshot, encoded as a leader sends it. */
  get bytes(): Uint8Array {
    return new TextEncoder().encode(JSON.stringify(this.newestTerms))
  }

  /** Begins to write a snapshot that this node has taken. Returns `false` if it is still writing another. */
  begin(meta: SnapshotMeta, terms: ReadonlyArray<number>): boolean {
    if (this.unfinished.some(({ event }) => event._tag === "SnapshotTaken")) return false
    const snapshot = { meta, terms: [...terms] }
    this.unfinished.push({ snapshot, event: { _tag: "SnapshotTaken", snapshot: meta } })
    return true
  }

  /**
   * Stores a chunk of a leader's snapshot. Returns the offset of the next missing byte, or `undefined` if the
   * snapshot is complete.
   */
  storeChunk(from: NodeId, { snapshot: meta, data, offset, sizeBytes }: InstallSnapshot): number | undefined {
    if (this.unfinished.some(({ snapshot }) => snapshot.meta.id === meta.id)) return undefined
    // A chunk of another snapshot replaces what has been received so far.
    const partial = this.partial?.id === meta.id ? this.partial : { id: meta.id, bytes: [] }
    this.partial = partial

    // Skip the bytes of the chunk that are already here. A negative overlap means that the chunk would leave
    // a gap, so it is ignored.
    const overlap = partial.bytes.length - offset
    if (overlap >= 0) partial.bytes = [...partial.bytes, ...data.subarray(overlap)]
    if (partial.bytes.length < sizeBytes) return partial.bytes.length

    const text = new TextDecoder().decode(Uint8Array.from(partial.bytes))
    const terms = JSON.parse(text) as ReadonlyArray<number>
    this.unfinished.push({
      snapshot: { meta, terms },
      event: { _tag: "SnapshotReceived", from, snapshot: meta }
    })
    this.partial = undefined
    return undefined
  }

  /** Makes the oldest unfinished snapshot durable, and returns the event that reports it to the node. */
  finish(): Unfinished["event"] | undefined {
    const finished = this.unfinished.shift()
    if (finished !== undefined) this.put(finished.snapshot)
    return finished?.event
  }

  /**
   * Simulates a crash. With `keepsSnapshots`, the unfinished snapshots turn out to be durable, and a partly
   * received one survives too. Otherwise both are lost.
   */
  crash({ keepsSnapshots }: { readonly keepsSnapshots: boolean }): void {
    if (keepsSnapshots) {
      for (const { snapshot } of this.unfinished) this.put(snapshot)
    } else {
      this.partial = undefined
    }
    this.unfinished = []
  }

  /**
   * Overwrites the beginning of `terms`, up to `base`, with the terms of the newest snapshot. It is for a log
   * that now begins after `base`, so that the snapshot stands for its earlier entries.
   */
  fillCompactedTerms(terms: Array<number>, base: EntryId): void {
    terms.splice(0, base.index, ...this.newestTerms.slice(0, base.index))
  }

  /** Makes a snapshot durable at once. It is dropped if the disk already has a newer one. */
  put(snapshot: WholeSnapshot): void {
    if (snapshot.meta.lastIndex >= (this.newest?.meta.lastIndex ?? 0)) this.newest = snapshot
  }
}

/**
 * Invents the content of a snapshot for which a test gives only the last entry: all entries have its term.
 */
export const placeholderTerms = (meta: SnapshotMeta): ReadonlyArray<number> =>
  Array.from({ length: meta.lastIndex }, () => meta.lastTerm)
