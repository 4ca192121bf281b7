/**
 * The replicated state of a node: the state machine, its version, and the clients' sessions, which decide whether a
 * command from a session is applied.
 */
import { constVoid } from "effect/Function"
import { BinaryTooOld, CommandFailed, messageOf } from "../../RaftError.ts"
import type { Applied } from "../calls/Proposals.ts"
import type { ApplyMeta } from "../model/ApplyMeta.ts"
import type { History } from "../model/History.ts"
import type { LogEntry, ProposalKind } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import {
  CommandDefect,
  type CommandResult,
  type Instance,
  type Machine,
  MissingReply,
  type Restoration,
  type Subscribe,
  type Tagged
} from "../model/Machine.ts"
import * as Signature from "../model/Signature.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import * as StateDigest from "../model/StateDigest.ts"
import * as Term from "../model/Term.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import type { SnapshotStore } from "../ports/RaftStorage.ts"
import * as SessionRecord from "../sessions/SessionRecord.ts"
import type { SessionAnswer } from "../sessions/SessionRecord.ts"
import { SessionTable } from "../sessions/SessionTable.ts"
import type { DiskState } from "../snapshots/DiskState.ts"
import * as SnapshotRestorer from "../snapshots/SnapshotRestorer.ts"
import type { ReplicaSnapshot } from "../snapshots/Snapshotter.ts"

/**
 * All functions are synchronous. An exception stops the node. It would also occur on every other node, except if this
 * process has used up its stack or memory, or runs an older binary.
 */
export interface Replica {
  /**
   * Applies the next entry. Returns the state machine's reply or `CommandFailed` for a command, a `SessionAnswer` for a
   * session's entry, and `undefined` for all others. `decoded` is the entry's command, if the newest version has decoded it.
   */
  readonly apply: (entry: LogEntry, decoded?: Tagged) => unknown
  readonly view: () => History
  readonly subscribe: Subscribe
  /** The state machine's current version. */
  readonly version: () => number
  /** What an `Upgrade` entry at `index` does. */
  readonly upgrade: (index: LogIndex.LogIndex, to: number) => void
  readonly snapshot: () => ReplicaSnapshot
  /** Captures the current state, including the sessions, and returns steps that compute its digest. */
  readonly digest: () => StateDigest.Steps
  /** Begins to replace the whole state with a snapshot. Its chunks may have any size. */
  readonly restore: (meta: SnapshotMeta) => Restoration
}

/** With `files` the state is theirs, and the snapshots that are taken and restored contain only the sessions. */
export const make = (machine: Machine, files?: { readonly state: unknown }): Replica => {
  const instance = files === undefined ? machine.make() : overFiles(machine.make(), files.state)
  const sessions = new SessionTable()
  const supported = machine.version
  let version = 0
  /** Of the last entry, so that the next one shows whether a new term begins. */
  let last: ApplyMeta = {
    index: LogIndex.zero,
    term: Term.zero,
    timestampMillis: 0,
    termStartMillis: 0,
    uptimeMillis: 0,
    machineVersion: 0
  }

  const toApplyMeta = ({ index, term, timestampMillis }: LogEntry): ApplyMeta => ({
    index,
    term,
    timestampMillis,
    termStartMillis: term === last.term ? last.termStartMillis : timestampMillis,
    uptimeMillis: last.uptimeMillis + (term === last.term ? timestampMillis - last.timestampMillis : 0),
    machineVersion: version
  })

  const upgrade = (index: LogIndex.LogIndex, to: number): void => {
    if (to <= version) return
    if (to > supported) throw new BinaryTooOld({ index, version: to, supported })
    instance.upgrade(version, to, last)
    version = to
  }

  const decode = (bytes: Uint8Array): Tagged =>
    machine.decodeAt ? machine.decodeAt(version, bytes) : machine.command.decode(bytes)

  const applyCommand = (
    bytes: Uint8Array,
    meta: ApplyMeta,
    decoded: Tagged | undefined
  ): CommandResult | CommandFailed => {
    try {
      const command = decoded !== undefined && version === supported ? decoded : decode(bytes)
      return instance.apply(command, meta, bytes)
    } catch (cause) {
      if (!(cause instanceof CommandDefect)) throw cause
      return new CommandFailed({
        index: meta.index,
        isApplied: cause instanceof MissingReply,
        detail: messageOf(cause)
      })
    }
  }

  const applyRecord = (record: Uint8Array, meta: ApplyMeta, decoded: Tagged | undefined): SessionAnswer =>
    sessions.apply(SessionRecord.decode(record), meta, (command) => {
      const reply = applyCommand(command, meta, decoded)
      return reply instanceof CommandFailed ? reply : encodeReply(machine, meta.index, reply)
    })

  return {
    apply: (entry, decoded) => {
      const meta = toApplyMeta(entry)
      sessions.passTime(last, meta)
      last = meta
      instance.onEntry(entry.index)
      switch (entry.kind) {
        case "Command":
          return applyCommand(entry.payload, meta, decoded)
        case "Session":
          return applyRecord(entry.payload, meta, decoded)
        case "Upgrade":
          return upgrade(entry.index, UpgradeEntry.fromPayload(entry.payload))
        case "Configuration":
        case "NoOp":
          return undefined
      }
    },
    view: instance.view,
    subscribe: instance.subscribe,
    version: () => version,
    upgrade,
    snapshot: () => {
      const section = sessions.toSection()
      const chunks = instance.snapshot()
      return {
        termStartMillis: last.termStartMillis,
        uptimeMillis: last.uptimeMillis,
        sessionBytes: section?.byteLength ?? 0,
        machineVersion: version,
        signatureHash: machine.signatures().map(Signature.hashOf)[version],
        chunks: section === undefined ? chunks : prepend(section, chunks)
      }
    },
    digest: () => {
      const ofSessions = StateDigest.ofBytes(sessions.toSection() ?? new Uint8Array())
      const steps = instance.digest()
      return () => {
        const digest = steps()
        return digest === undefined ? undefined : (digest + ofSessions) % Number.MAX_SAFE_INTEGER
      }
    },
    restore: (meta) => {
      const { lastIndex, machineVersion: to = 0, sessionBytes = 0 } = meta
      if (to > supported) throw new BinaryTooOld({ index: lastIndex, version: to, supported })
      const section = new Uint8Array(sessionBytes)
      let sectionFill = 0
      const restoration = instance.restore({ index: lastIndex, version: to })
      return {
        add: (chunk) => {
          const taken = Math.min(sessionBytes - sectionFill, chunk.byteLength)
          section.set(chunk.subarray(0, taken), sectionFill)
          sectionFill += taken
          if (taken < chunk.byteLength) restoration.add(chunk.subarray(taken))
        },
        step: restoration.step,
        finish: () => {
          if (sectionFill < sessionBytes)
            throw new RangeError(
              `the snapshot has ${sectionFill} bytes, but its metadata says that the sessions have ${sessionBytes}`
            )
          sessions.restore(sessionBytes === 0 ? undefined : section)
          restoration.finish()
          version = to
          last = {
            index: lastIndex,
            term: meta.lastTerm,
            timestampMillis: meta.lastTimestampMillis,
            termStartMillis: meta.termStartMillis,
            uptimeMillis: meta.uptimeMillis ?? 0,
            machineVersion: to
          }
        }
      }
    }
  }
}

/** What restores the replica from the store's snapshots. */
export const makeRestorer = ({ restore }: Replica, snapshots: SnapshotStore, disk: DiskState | undefined) =>
  disk === undefined
    ? SnapshotRestorer.make(restore, snapshots)
    : SnapshotRestorer.forDisk(restore, snapshots, disk)

const overFiles = (instance: Instance, state: unknown): Instance => {
  instance.adopt(state, { index: 0, version: 0 })
  return {
    ...instance,
    snapshot: () => [],
    restore: (origin) => ({ add: constVoid, finish: () => instance.adopt(state, origin) })
  }
}

/** Encodes a reply. If it does not match its schema, only the call fails, not the node. */
export const encodeReply = (
  machine: Machine,
  index: LogIndex.LogIndex,
  result: CommandResult
): Uint8Array | CommandFailed => {
  try {
    return machine.encodeReply(result)
  } catch (cause) {
    return new CommandFailed({
      index,
      isApplied: true,
      detail: `it does not match the schema: ${messageOf(cause)}`
    })
  }
}

/** Encodes the reply to a proposal for another process. */
export const encodeApplied = (
  machine: Machine,
  kind: ProposalKind,
  { index, reply }: Applied
): Uint8Array | CommandFailed =>
  kind === "Session"
    ? SessionRecord.answerCodec.encode(reply as SessionAnswer)
    : encodeReply(machine, index, reply as CommandResult)

const prepend = <A>(first: A, others: Iterable<A>): Iterable<A> => ({
  *[Symbol.iterator]() {
    yield first
    yield* others
  }
})
