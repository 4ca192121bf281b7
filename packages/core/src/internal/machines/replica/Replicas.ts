/**
 * The state machines of a node. They share the log and its clock, and nothing else: each entry belongs to one
 * of them.
 *
 * At most one has a database, and commits it with its own position. After a restart it may be ahead of the
 * others, which begin at the stored snapshot. So it gets no entry and no snapshot up to that position, its
 * `openedIndex`.
 */
import { constVoid } from "effect/Function"
import type { LogClock } from "../model/ApplyMeta.ts"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import * as LogIndex from "../../raft/model/LogIndex.ts"
import type { Tagged } from "../model/Handler.ts"
import type { Restoration } from "../../raft/model/Snapshot.ts"
import type { MachineId } from "../../raft/model/MachineId.ts"
import { type Captured, machineIdOf } from "../model/StateDigest.ts"
import {
  lastMachineChange,
  type RemovedMachine,
  type Section,
  type SnapshotMeta
} from "../model/SnapshotMeta.ts"
import * as Term from "../../raft/model/Term.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import * as EntryResult from "../sessions/EntryResult.ts"
import * as Sections from "../model/Sections.ts"
import * as Replica from "./Replica.ts"
import type { Machine } from "../definition/Machine.ts"
import { Kind } from "../model/EntryKinds.ts"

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
  obsoleteIndex: lastMachineChange({ machines, removed }),
  machines,
  ...(removed.length === 0 ? undefined : { removed })
})

export class Replicas {
  /** The replicas in the order in which the application lists their machines. */
  readonly listed: ReadonlyArray<Replica.Replica>
  /** The replicas in the order of their sections in a snapshot. */
  readonly all: ReadonlyArray<Replica.Replica>
  private readonly byId: ReadonlyMap<MachineId, Replica.Replica>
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

  constructor(
    machines: ReadonlyArray<Machine>,
    makeReplica: (machine: Machine) => Replica.Replica = Replica.make
  ) {
    this.all = machines
      .toSorted(
        (a, b) => Number(a.databasePort !== undefined) - Number(b.databasePort !== undefined) || a.id - b.id
      )
      .map((machine) => makeReplica(machine))
    this.byId = new Map(this.all.map((replica) => [replica.machine.id, replica]))
    this.listed = machines.map(({ id }) => this.byId.get(id)!)
  }

  get(id: MachineId): Replica.Replica | undefined {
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
    // A migration is committed before its entry is applied (see `MigrationPlan`), so nothing may expire or be
    // scrubbed with it.
    const migrated = entry.kind === Kind.Migration ? this.byId.get(entry.machine) : undefined
    for (const replica of this.all)
      if (index > replica.openedIndex && replica !== migrated) replica.advance(before, clock)
    if (entry.machine === 0) return EntryResult.done

    const replica = this.byId.get(entry.machine)
    if (replica === undefined) {
      if (this.removed.some(({ name }) => machineIdOf(name) === entry.machine)) return EntryResult.ignored
      throw new Error(describeMissing("a state machine"))
    }
    if (entry.kind === Kind.Upgrade) this.upgrades += 1
    if (entry.kind === Kind.Upgrade && UpgradeEntry.fromPayload(entry.payload) === UpgradeEntry.removed) {
      const { name } = replica.machine
      if (!this.removed.some((each) => each.name === name)) this.removed = [...this.removed, { name, index }]
      replica.remove()
      return EntryResult.done
    }
    return index <= replica.openedIndex ? EntryResult.ignored : replica.applyEntry(entry, clock, decoded)
  }

  /** The index of the last removal of a machine, or the highest `changeIndex`. */
  lastChangeIndex(): number {
    let index = this.removed.at(-1)?.index ?? 0
    for (const { changeIndex } of this.all) index = Math.max(index, changeIndex())
    return index
  }

  /**
   * The index of the saved state from which a machine has started, if the others have started from
   * `snapshotIndex`.
   */
  savedIndex(name: string, snapshotIndex: number): number {
    return Math.max(snapshotIndex, this.all.find(({ machine }) => machine.name === name)?.openedIndex ?? 0)
  }

  private present(): ReadonlyArray<Replica.Replica> {
    return this.all.filter((replica) => replica.lifecycle() === "Present")
  }

  /**
   * A snapshot after the last entry. Of the SQL machine it has only the sessions and the schedule, which end
   * the chunks.
   */
  readonly snapshot = (capture = (replica: Replica.Replica) => replica.snapshot()): ReplicasSnapshot => {
    const parts = this.present().map(capture)
    return {
      clock: this.clock,
      machines: parts.map(({ section }) => section),
      removed: this.removed,
      chunks: Sections.join(parts.map(({ chunks }) => chunks))
    }
  }

  /** Captures the machines with these names for their digests; by default all. */
  readonly digest = (names?: ReadonlyArray<string>): Captured =>
    this.present()
      .filter(({ machine }) => names?.includes(machine.name) ?? true)
      .map(({ digest, machine }) => ({ machine: machine.name, steps: digest() }))

  /** Begins to replace all machines with a snapshot. Its chunks may have any size. */
  readonly restore = (meta: SnapshotMeta) => {
    const { lastIndex, machines = [], removed = [] } = meta
    const parts = machines.map((section): Restoration => {
      const replica = this.byId.get(machineIdOf(section.name))
      if (replica === undefined) throw new Error(describeMissing(`the state machine ${section.name}`))
      if (replica.isInFiles && section !== machines.at(-1))
        throw new Error(
          `the snapshot has ${section.name} as an in-memory state, but this binary has a database for it`
        )
      return replica.isInFiles && lastIndex <= replica.openedIndex
        ? { add: constVoid, finish: constVoid }
        : replica.restore(section, lastIndex)
    })
    const splitter = new Sections.Splitter(parts.length, (position, bytes) => parts[position]!.add(bytes))
    return {
      add: (chunk: Uint8Array) => splitter.add(chunk),
      step: () => parts.some((part) => part.step?.() === true),
      /** The offset of the last machine's section, once the chunks have reached it. */
      lastOffset: () => splitter.lastOffset,
      finish: () => {
        splitter.finish()
        for (const part of parts) part.finish()
        for (const { name } of removed) this.byId.get(machineIdOf(name))?.remove()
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
  `the cluster runs ${what} that this binary lacks. The data is intact: add that machine to this node's list`
