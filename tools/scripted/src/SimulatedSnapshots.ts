/**
 * The snapshots of one simulated node: the newest on its disk, unfinished ones, and the part that a leader
 * has sent so far.
 *
 * A snapshot is the list of the terms of all entries that it covers, as JSON. So a test can compare the
 * snapshot from which a machine is restored with the committed entries.
 */
import type { InstallSnapshot } from "@effect-raft/core/internal/raft/model/RaftMessage"
import type { SnapshotReceived, SnapshotTaken } from "@effect-raft/core/internal/raft/consensus/Event"
import type { EntryId, SnapshotMeta } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"

export interface WholeSnapshot {
  readonly meta: SnapshotMeta
  readonly terms: ReadonlyArray<number>
}

interface Unfinished {
  readonly snapshot: WholeSnapshot
  /** The event that reports the durable snapshot to the node. */
  readonly event: SnapshotTaken | SnapshotReceived
}

interface Part {
  readonly id: string
  bytes: ReadonlyArray<number>
}

export class SimulatedSnapshots {
  newest: WholeSnapshot | undefined
  /** Written, and not yet durable, in order. */
  unfinished: Array<Unfinished> = []
  private part: Part | undefined

  constructor(newest: SnapshotMeta | undefined) {
    this.newest = newest === undefined ? undefined : { meta: newest, terms: termsUpTo(newest) }
  }

  /** The newest snapshot as it is sent. */
  get bytes(): Uint8Array {
    return new TextEncoder().encode(JSON.stringify(this.newest?.terms ?? []))
  }

  /** Begins to write an own snapshot, unless one is being written. */
  begin(meta: SnapshotMeta, terms: ReadonlyArray<number>): boolean {
    if (this.unfinished.some(({ event }) => event._tag === "SnapshotTaken")) return false
    const snapshot = { meta, terms: [...terms] }
    this.unfinished.push({ snapshot, event: { _tag: "SnapshotTaken", snapshot: meta } })
    return true
  }

  /**
   * Stores a chunk. Returns the offset of the next missing byte, or `undefined` if the snapshot is complete.
   */
  keep(from: NodeId, { snapshot: meta, data, offset, sizeBytes }: InstallSnapshot): number | undefined {
    if (this.unfinished.some(({ snapshot }) => snapshot.meta.id === meta.id)) return undefined
    const part = this.part?.id === meta.id ? this.part : { id: meta.id, bytes: [] }
    this.part = part
    const missing = part.bytes.length - offset
    if (missing >= 0) part.bytes = [...part.bytes, ...data.subarray(missing)]
    if (part.bytes.length < sizeBytes) return part.bytes.length
    const text = new TextDecoder().decode(Uint8Array.from(part.bytes))
    const terms = JSON.parse(text) as ReadonlyArray<number>
    this.unfinished.push({
      snapshot: { meta, terms },
      event: { _tag: "SnapshotReceived", from, snapshot: meta }
    })
    this.part = undefined
    return undefined
  }

  /** The oldest unfinished snapshot becomes durable. */
  finish(): Unfinished["event"] | undefined {
    const finished = this.unfinished.shift()
    if (finished !== undefined) this.put(finished.snapshot)
    return finished?.event
  }

  /** The node crashes. Its unfinished snapshots may be complete on the disk, or lost. */
  crash({ keepsSnapshots }: { readonly keepsSnapshots: boolean }): void {
    if (keepsSnapshots) for (const { snapshot } of this.unfinished) this.put(snapshot)
    else this.part = undefined
    this.unfinished = []
  }

  /** The log begins after `base`, so the terms up to there are those of the snapshot. */
  putBefore(terms: Array<number>, base: EntryId): void {
    terms.splice(0, base.index, ...(this.newest?.terms ?? []).slice(0, base.index))
  }

  put(snapshot: WholeSnapshot): void {
    if (snapshot.meta.lastIndex >= (this.newest?.meta.lastIndex ?? 0)) this.newest = snapshot
  }
}

/** The contents of a snapshot for which a test gives only the last entry. */
export const termsUpTo = (meta: SnapshotMeta): ReadonlyArray<number> =>
  Array.from({ length: meta.lastIndex }, () => meta.lastTerm)
