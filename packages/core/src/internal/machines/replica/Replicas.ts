/**
 * The replicas of all state machines on a node. They share the log and its clock, and nothing else. This
 * class passes each entry to the state machine that it belongs to, and combines their snapshots and digests.
 * An exception from it stops the node, for example if the log has a state machine that this binary lacks.
 *
 * At most one of them has a database in files, which is committed independently of the node's snapshots.
 * After a restart it may therefore be ahead of the others, which begin at the stored snapshot. While they
 * replay the log, it gets no entry and no snapshot up to the index that its files have reached, its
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
  /** The log's clock at the last entry that the snapshot includes. */
  readonly clock: LogClock
  readonly machines: ReadonlyArray<Section>
  readonly removed: ReadonlyArray<RemovedMachine>
  readonly chunks: Iterable<Uint8Array>
}

/** Adds the state machines' fields to the metadata that Raft has made for a snapshot. */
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
  /**
   * The replicas in the order of their sections in a snapshot: by id, but with a database last, because its
   * files end the snapshot (see `Sections`).
   */
  readonly all: ReadonlyArray<Replica.Replica>
  private readonly byId: ReadonlyMap<MachineId, Replica.Replica>
  /**
   * The state machines that were removed, in the order of their removal. This binary may no longer have them.
   */
  removed: ReadonlyArray<RemovedMachine> = []
  /**
   * The number of `Upgrade` entries that were applied. `MachineApplier` watches it to log changes of version.
   */
  upgrades = 0
  /** The log's clock at the last applied entry, or at the end of a snapshot that was restored after it. */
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
    this.all = machines.toSorted(compareBySectionOrder).map((machine) => makeReplica(machine))
    this.byId = new Map(this.all.map((replica) => [replica.machine.id, replica]))
    this.listed = machines.map(({ id }) => this.byId.get(id)!)
  }

  get(id: MachineId): Replica.Replica | undefined {
    return this.byId.get(id)
  }

  /**
   * Computes the log's clock at the entry that is applied next, without advancing it. `uptimeMillis` is the
   * clock for leases. It leaves out the time between the entries of two terms, so that neither an election
   * nor a new leader's wall clock can make a lease expire.
   */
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
    const clock = this.clockAt(entry)
    this.clock = clock

    // Time passes for all replicas, except for one that this entry migrates. Its files have already committed
    // the migration, together with its tables as they were before the entry (see `MigrationPlan`). If
    // a session or key expired now, or the database hashed its next part (`DatabasePort.scrub`), the replica
    // would differ from what was committed.
    const migrated = entry.kind === Kind.Migration ? this.byId.get(entry.machine) : undefined
    for (const replica of this.all) {
      if (index > replica.openedIndex && replica !== migrated) replica.advance(before, clock)
    }
    // The entry belongs to no state machine, like a no-op or a change of the membership.
    if (entry.machine === 0) return EntryResult.done

    const replica = this.byId.get(entry.machine)
    if (replica === undefined) {
      // A binary may lack a removed state machine, whose entries can still follow its removal in the log.
      const wasRemoved = this.removed.some(({ name }) => machineIdOf(name) === entry.machine)
      if (wasRemoved) return EntryResult.ignored
      throw new Error(describeMissing("a state machine"))
    }
    if (entry.kind === Kind.Upgrade) {
      this.upgrades += 1
      if (UpgradeEntry.fromPayload(entry.payload) === UpgradeEntry.removed) {
        this.removeMachine(replica, index)
        return EntryResult.done
      }
    }
    return index <= replica.openedIndex ? EntryResult.ignored : replica.applyEntry(entry, clock, decoded)
  }

  /** If the log removes a state machine twice, the index of the first removal is kept. */
  private removeMachine(replica: Replica.Replica, index: LogIndex.LogIndex): void {
    const { name } = replica.machine
    if (!this.removed.some((each) => each.name === name)) this.removed = [...this.removed, { name, index }]
    replica.remove()
  }

  /**
   * The index of the last removal, upgrade or change of the SQLite version. A binary without the old code can
   * start only from a snapshot that includes this index.
   */
  lastChangeIndex(): number {
    let index = this.removed.at(-1)?.index ?? 0
    for (const { changeIndex } of this.all) index = Math.max(index, changeIndex())
    return index
  }

  /**
   * The index after which the state machine `name` began its replay, if the node started from a snapshot at
   * `snapshotIndex`. It is later than that for a database whose files were ahead of the snapshot.
   */
  savedIndex(name: string, snapshotIndex: number): number {
    return Math.max(snapshotIndex, this.all.find(({ machine }) => machine.name === name)?.openedIndex ?? 0)
  }

  private present(): ReadonlyArray<Replica.Replica> {
    return this.all.filter((replica) => replica.lifecycle() === "Present")
  }

  /**
   * A snapshot after the last applied entry. For a state machine in files, it has only the tables, such as
   * the sessions, and not the state. Those tables end the chunks, so that a copy of the files can follow
   * them.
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

  /**
   * Captures the state machines with these names, by default all, so that their digests can be computed
   * later.
   */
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
      // A database always has the last section, so the writer of this snapshot had no database for it.
      if (replica.isInFiles && section !== machines.at(-1))
        throw new Error(
          `the snapshot has ${section.name} as an in-memory state, but this binary has a database for it`
        )
      const filesIncludeSnapshot = replica.isInFiles && lastIndex <= replica.openedIndex
      return filesIncludeSnapshot
        ? { add: constVoid, finish: constVoid }
        : replica.restore(section, lastIndex)
    })
    const splitter = new Sections.Splitter(parts.length, (partIndex, bytes) => parts[partIndex]!.add(bytes))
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

const compareBySectionOrder = (a: Machine, b: Machine): number => {
  const rank = ({ databasePort }: Machine) => (databasePort === undefined ? 0 : 1)
  return rank(a) - rank(b) || a.id - b.id
}

const describeMissing = (what: string): string =>
  `the cluster runs ${what} that this binary lacks. The data is intact: add that machine to this node's list`
