/**
 * The state machines of a node. They share the log and its clock, and nothing else: each entry belongs to one of them.
 *
 * At most one keeps its state on disk, and commits it with its own position. After a restart it may be ahead of the others,
 * which begin at the stored snapshot. So it ignores all entries and snapshots up to that position.
 */
import * as Bytes from "effect/Bytes"
import { constVoid } from "effect/Function"
import type { LogClock } from "../model/ApplyMeta.ts"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import * as LogIndex from "../../raft/model/LogIndex.ts"
import type { Tagged } from "../model/Handler.ts"
import * as MachineId from "../../raft/model/MachineId.ts"
import {
  type RemovedMachine,
  type Restoration,
  type Section,
  type SnapshotMeta,
  withoutTables
} from "../../raft/model/Snapshot.ts"
import type * as StateDigest from "../../raft/model/StateDigest.ts"
import * as Term from "../../raft/model/Term.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import * as EntryResult from "../sessions/EntryResult.ts"
import type { Position } from "../database/Position.ts"
import * as Sections from "../model/Sections.ts"
import type { ReplayCheck } from "../definition/ReplayCheck.ts"
import * as MigrationHistory from "../database/MigrationHistory.ts"
import * as Replica from "./Replica.ts"
import type { Machine } from "../definition/Machine.ts"

/** The open files of the machine that has `onDisk`. */
export interface OpenFiles {
  readonly files: { readonly state: unknown }
  readonly position: Position | undefined
}

/** What the state machines contribute to a snapshot. Later entries do not change it. */
export interface ReplicasSnapshot {
  /** Of the last entry. */
  readonly clock: LogClock
  readonly machines: ReadonlyArray<Section>
  readonly removed: ReadonlyArray<RemovedMachine>
  readonly chunks: Iterable<Uint8Array>
}

/** Completes the metadata that Raft has made for a snapshot. */
export const completeMeta = (
  meta: SnapshotMeta,
  { clock, machines, removed }: Omit<ReplicasSnapshot, "chunks">
): SnapshotMeta => ({
  ...meta,
  termStartMillis: clock.termStartMillis,
  ...(clock.uptimeMillis === 0 ? undefined : { uptimeMillis: clock.uptimeMillis }),
  machines,
  ...(removed.length === 0 ? undefined : { removed })
})

interface ReplicasRestoration extends Restoration {
  /** The offset of the last machine's section, once the chunks have reached it. */
  readonly lastOffset: () => number | undefined
}

export class Replicas {
  /** The replicas in the order in which the application lists their machines. */
  readonly listed: ReadonlyArray<Replica.Replica>
  /** The replicas in the order of their sections in a snapshot. */
  readonly all: ReadonlyArray<Replica.Replica>
  /** The replica whose state is in files. */
  readonly onDisk: Replica.Replica | undefined
  /** That of the one replica whose commands are evaluated, with or without files. */
  readonly replayCheck: ReplayCheck | undefined
  private readonly byId: ReadonlyMap<MachineId.MachineId, Replica.Replica>
  /** The index of the position with which the files were opened. */
  private readonly recoveredIndex: number
  /** The machines that were removed, in that order. This binary may not have them any more. */
  removed: ReadonlyArray<RemovedMachine> = []
  /** The number of `Upgrade` entries that were applied. */
  upgrades = 0
  /** The log's clock at the last entry. The next entry shows whether a new term begins. */
  clock: LogClock = {
    index: LogIndex.zero,
    term: Term.zero,
    timestampMillis: 0,
    termStartMillis: 0,
    uptimeMillis: 0
  }

  constructor(machines: ReadonlyArray<Machine>, disk?: OpenFiles, makeReplica = Replica.make) {
    this.all = machines
      .toSorted((a, b) => Number(a.onDisk !== undefined) - Number(b.onDisk !== undefined) || a.id - b.id)
      .map((machine) => makeReplica(machine, machine.onDisk && disk?.files))
    this.byId = new Map(this.all.map((replica) => [replica.machine.id, replica]))
    this.listed = machines.map(({ id }) => this.byId.get(id)!)
    this.onDisk = disk && this.all.at(-1)
    this.replayCheck = this.all.find(({ replayCheck }) => replayCheck !== undefined)?.replayCheck
    this.recoveredIndex = disk?.position?.meta.lastIndex ?? 0
    if (disk?.position === undefined) return
    const { meta, tables } = disk.position
    const restoration = this.onDisk!.restore(meta.machines![0]!, meta.lastIndex)
    restoration.add(tables)
    restoration.finish()
  }

  get(id: MachineId.MachineId): Replica.Replica | undefined {
    return this.byId.get(id)
  }

  /** The log's clock at the next entry. */
  clockAt({ index, term, timestampMillis }: LogEntry): LogClock {
    const before = this.clock
    const isSameTerm = term === before.term
    return {
      index,
      term,
      timestampMillis,
      termStartMillis: isSameTerm ? before.termStartMillis : timestampMillis,
      uptimeMillis: before.uptimeMillis + (isSameTerm ? timestampMillis - before.timestampMillis : 0)
    }
  }

  /** Advances the log's clock, passes the entry to the replica of its machine, and returns its result. */
  routeEntry(entry: LogEntry, decoded?: Tagged): EntryResult.EntryResult {
    const { index } = entry
    const before = this.clock
    const clock = (this.clock = this.clockAt(entry))
    const skipped = index <= this.recoveredIndex ? this.onDisk : undefined
    // A migration is committed before its entry is applied (see `MigrationPlan`), so nothing may expire or be scrubbed with it.
    const migrated = entry.kind === "Migration" ? this.byId.get(entry.machine) : undefined
    for (const replica of this.all)
      if (replica !== skipped && replica !== migrated) replica.advance(before, clock)
    if (entry.machine === 0) return EntryResult.done

    const replica = this.byId.get(entry.machine)
    if (replica === undefined) {
      if (this.removed.some(({ name }) => MachineId.fromName(name) === entry.machine))
        return EntryResult.ignored
      throw new Error(describeMissing("a state machine"))
    }
    if (entry.kind === "Upgrade") this.upgrades += 1
    if (entry.kind === "Upgrade" && UpgradeEntry.fromPayload(entry.payload) === UpgradeEntry.removed) {
      const { name } = replica.machine
      if (!this.removed.some((each) => each.name === name)) this.removed = [...this.removed, { name, index }]
      replica.remove()
      return EntryResult.done
    }
    return replica === skipped ? EntryResult.ignored : replica.applyEntry(entry, clock, decoded)
  }

  /**
   * Whether the files must be committed before this entry, because it changes their engine. Otherwise a start could have to
   * replay entries of two engines, and neither engine might be able to apply them all.
   */
  needsCommitBefore(entry: LogEntry): boolean {
    return (
      this.migratesFiles(entry) &&
      this.replayCheck!.differsFrom(MigrationHistory.decodeEntry(entry.payload).engine)
    )
  }

  /** Whether this is a `Migration` entry that the files have not had. */
  migratesFiles({ index, kind, machine }: LogEntry): boolean {
    return kind === "Migration" && machine === this.onDisk?.machine.id && index > this.recoveredIndex
  }

  /** The index of the last removal or upgrade of a machine, or change of its engine, or 0. */
  lastChangeIndex(): number {
    let index = Math.max(this.removed.at(-1)?.index ?? 0, this.replayCheck?.saved.engineChangeIndex ?? 0)
    for (const { upgradeIndex } of this.all) index = Math.max(index, upgradeIndex() ?? 0)
    return index
  }

  private present(): ReadonlyArray<Replica.Replica> {
    return this.all.filter((replica) => replica.lifecycle() === "Present")
  }

  /** A snapshot after the last entry. Of the machine on disk it has only the sessions and the schedule, which end the chunks. */
  readonly snapshot = (): ReplicasSnapshot => this.join(this.present().map((replica) => replica.snapshot()))

  /** A snapshot for the node's own store. It leaves the section of the machine on disk empty, because the files have it. */
  readonly snapshotWithoutDisk = (): ReplicasSnapshot =>
    this.join(
      this.present().map((replica) => {
        const part = replica.snapshot()
        return replica === this.onDisk ? { section: withoutTables(part.section), chunks: [] } : part
      })
    )

  private join(parts: ReadonlyArray<ReturnType<Replica.Replica["snapshot"]>>): ReplicasSnapshot {
    return {
      clock: this.clock,
      machines: parts.map(({ section }) => section),
      removed: this.removed,
      chunks: Sections.join(parts.map(({ chunks }) => chunks))
    }
  }

  /** What the files store with a commit after the last entry; `undefined` while their machine has had no entry. */
  position(describe: (snapshot: Omit<ReplicasSnapshot, "chunks">) => SnapshotMeta): Position | undefined {
    if (this.onDisk === undefined || this.onDisk.lifecycle() === "Absent") return undefined
    const { chunks, section } = this.onDisk.snapshot()
    const meta = describe({ clock: this.clock, machines: [section], removed: [] })
    return { meta, tables: Bytes.concat(Array.from(chunks)) }
  }

  /** Captures the machines with these names for their digests; by default all. */
  readonly digest = (names?: ReadonlyArray<string>): StateDigest.Captured =>
    this.present()
      .filter(({ machine }) => names?.includes(machine.name) ?? true)
      .map(({ digest, machine }) => ({ machine: machine.name, steps: digest() }))

  /** Whether the snapshot replaces the state in the files. */
  replacesFiles({ lastIndex, machines = [] }: SnapshotMeta): boolean {
    return lastIndex > this.recoveredIndex && machines.some(({ name }) => name === this.onDisk?.machine.name)
  }

  /** Begins to replace all machines with a snapshot. Its chunks may have any size. */
  readonly restore = (meta: SnapshotMeta): ReplicasRestoration => {
    const { lastIndex, machines = [], removed = [] } = meta
    const parts = machines.map((section): Restoration => {
      const replica = this.byId.get(MachineId.fromName(section.name))
      if (replica === undefined) throw new Error(describeMissing(`the state machine ${section.name}`))
      if (replica === this.onDisk && section !== machines.at(-1))
        throw new Error(
          `the snapshot has ${section.name} as a state in memory, but this binary keeps it on disk`
        )
      return replica === this.onDisk && lastIndex <= this.recoveredIndex
        ? { add: constVoid, finish: constVoid }
        : replica.restore(section, lastIndex)
    })
    const splitter = new Sections.Splitter(parts.length, (position, bytes) => parts[position]!.add(bytes))
    return {
      add: (chunk) => splitter.add(chunk),
      step: () => parts.some((part) => part.step?.() === true),
      lastOffset: () => splitter.lastOffset,
      finish: () => {
        splitter.finish()
        for (const part of parts) part.finish()
        for (const { name } of removed) this.byId.get(MachineId.fromName(name))?.remove()
        this.removed = removed
        this.clock = {
          index: lastIndex,
          term: meta.lastTerm,
          timestampMillis: meta.lastTimestampMillis,
          termStartMillis: meta.termStartMillis,
          uptimeMillis: meta.uptimeMillis ?? 0
        }
      }
    }
  }
}

const describeMissing = (what: string): string =>
  `the cluster runs ${what} that this binary lacks. The data is intact: add that machine to the list of this node`
