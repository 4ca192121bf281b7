/**
 * A state machine as it runs on one node: its state, its version, its schedule, its live queries, and the sessions of its
 * clients. Its `StateBackend` changes and saves the state.
 *
 * Sessions belong to a machine, not to the log. Their limits depend on the sizes of replies, and a node that replays the
 * log past a state on disk lacks those.
 */
import type * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as MutableRef from "effect/MutableRef"
import { CommandFailed, messageOf, MachineNotActive } from "../../../RaftError.ts"
import type { CommandMeta, LogClock } from "../model/ApplyMeta.ts"
import * as Envelope from "../model/Envelope.ts"
import * as ErrorText from "../../util/ErrorText.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import type { Subscribe, Tagged } from "../model/Handler.ts"
import * as Sender from "../model/Sender.ts"
import * as Signature from "../../raft/model/Signature.ts"
import {
  type MigrationHistory as History,
  nameStateAt,
  type Restoration,
  type Section,
  type StateName
} from "../../raft/model/Snapshot.ts"
import * as StateDigest from "../../raft/model/StateDigest.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import { Planner } from "../schedule/Planner.ts"
import * as ScheduleEntry from "../schedule/ScheduleEntry.ts"
import * as ScheduleReport from "../schedule/ScheduleReport.ts"
import * as ScheduleRules from "../schedule/ScheduleRules.ts"
import { ScheduleTable } from "../schedule/ScheduleTable.ts"
import * as EntryResult from "../sessions/EntryResult.ts"
import { SessionTable } from "../sessions/SessionTable.ts"
import type { KeptAnswers } from "../live/KeptAnswers.ts"
import * as LiveQueries from "../live/LiveQueries.ts"
import type { Machine, Interceptor } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import type { StateBackend } from "../definition/StateBackend.ts"
import type { ReplayCheck } from "../definition/ReplayCheck.ts"
import * as Requests from "../live/Requests.ts"
import * as Commands from "./Commands.ts"
import * as DiskBackend from "./DiskBackend.ts"
import * as MemoryBackend from "./MemoryBackend.ts"
import * as MigrationHistory from "../database/MigrationHistory.ts"
import { KeyTable } from "../sessions/KeyTable.ts"

/** The group has not switched to `version`, and the state is unchanged. */
export interface UpgradeFailure {
  readonly version: number
  readonly error: string
}

export const describeFailure = ({ machine, version }: Replica, failure: UpgradeFailure): string =>
  `The group stays at version ${version()} of ${machine.name}, because the upgrade to version ${failure.version} has failed: ` +
  `${ErrorText.escape(failure.error)}. Nothing was changed. Deploy a binary with a corrected version, or the previous one`

/**
 * All functions are synchronous. An exception stops the node. It would also occur on every other node, except if this
 * process has used up its stack or memory, or runs an older binary.
 */
export interface Replica extends Commands.CommandTarget {
  /** Only a state on disk has one. */
  readonly stateName: () => StateName | undefined
  /** Only a state on disk has one. */
  readonly replayCheck: ReplayCheck | undefined
  /** "Absent" until the first entry of this machine is applied. */
  readonly lifecycle: () => "Absent" | "Present" | "Removed"
  /** The error for a read after the machine was removed. */
  readonly checkRemoved: () => MachineNotActive | undefined
  /** The version that the group runs, which may be older than `machine`. */
  readonly version: () => number
  /** The index of the entry with which that version began; `undefined` for version 0. */
  readonly upgradeIndex: () => LogIndex | undefined
  /** The migrations that a state on disk has had. Replaced at each change. */
  readonly migrations: () => History
  /** The index of the entry that has applied the last of them. */
  readonly migrationIndex: () => LogIndex | undefined
  /** The last upgrade that has failed on this node since it started. It is no part of the replicated state. */
  upgradeFailure: UpgradeFailure | undefined
  /** Waits until the alarm of its quota is raised for the first time. */
  readonly firstAlarm: Effect.Effect<void>
  /** Called for every entry of the log but its own migrations, with the clock of the one before it. */
  readonly advance: (from: LogClock, to: LogClock) => void
  /** Applies an entry of this machine. `decoded` is the entry's command, if the newest version has decoded it. */
  readonly applyEntry: (entry: LogEntry, clock: LogClock, decoded?: Tagged) => EntryResult.EntryResult
  /** The current state for reads, which must neither modify nor keep it. */
  readonly view: () => AppliedState
  readonly subscribe: Subscribe
  readonly liveQueries: () => LiveQueries.LiveQueries
  /** Switches the version without an entry, so that the leader can try a migration on a copy. */
  readonly upgrade: (clock: LogClock, to: number) => void
  /** Throws if that version could not run an item of the schedule. */
  readonly checkSchedule: (version: number) => void
  /** Drops the state, the sessions and the schedule. */
  readonly remove: () => void
  /** Captures the sessions, the schedule, and the state unless that is in files. Later entries do not change the chunks. */
  readonly snapshot: () => { readonly section: Section; readonly chunks: Iterable<Uint8Array> }
  /** The chunks of `snapshot` that are the state. */
  readonly encodeState: () => Iterable<Uint8Array>
  /** Captures the current state with its sessions and schedule, and returns steps that compute its digest. */
  readonly digest: () => StateDigest.Steps
  /** Begins to replace everything with a snapshot that was taken after `index`. Its chunks may have any size. */
  readonly restore: (section: Section, index: LogIndex) => Restoration
}

type Files = { readonly state: unknown }

/** A machine's initial state, or the one in its open `files`. */
export const makeBackend = (
  machine: Machine,
  files?: Files,
  schedule = new ScheduleTable()
): StateBackend => {
  const backend = machine.kind === "Disk" ? DiskBackend.make(machine, schedule) : MemoryBackend.make(machine)
  const intercepted = machine.interceptors.reduce(applyInterceptor, backend)
  return files === undefined ? intercepted : DiskBackend.inFiles(intercepted, files.state)
}

const applyInterceptor = (backend: StateBackend, interceptor: Interceptor): StateBackend => ({
  ...backend,
  ...interceptor(backend)
})

export const make = (machine: Machine, files?: Files, keptAnswers?: KeptAnswers): Replica => {
  const { keyRows, scheduleRows } = machine
  const schedule = new ScheduleTable(scheduleRows && (() => scheduleRows(backend.applied.state)))
  let backend: StateBackend = makeBackend(machine, files, schedule)
  const { replayCheck } = backend
  let liveQueries = LiveQueries.make(machine, backend.applied, keptAnswers)
  const sessions = new SessionTable()
  const keys = new KeyTable(keyRows && (() => keyRows(backend.applied.state)))
  const planner = new Planner(machine, schedule)
  let version = machine.firstVersion
  let upgradeIndex: LogIndex | undefined
  let migrations = MigrationHistory.empty
  let migrationIndex: LogIndex | undefined
  let isFull = false
  let lifecycle: ReturnType<Replica["lifecycle"]> = "Absent"
  const firstAlarm = Latch.makeUnsafe()

  const setFull = (isRaised: boolean): void => {
    isFull = isRaised
    if (isRaised) firstAlarm.openUnsafe()
  }

  const renameState = (name: StateName): void => {
    if (backend.stateName !== undefined) MutableRef.set(backend.stateName, name)
  }

  const toMeta = (
    { index, term, termStartMillis, timestampMillis, uptimeMillis }: LogClock,
    caller = Sender.anonymousOperator
  ): CommandMeta => ({
    index,
    term,
    timestampMillis,
    termStartMillis,
    uptimeMillis,
    machineVersion: version,
    caller,
    schedule: planner.schedule,
    cancel: planner.cancel
  })

  /** The version switches here, at the same entry on every node. */
  const upgrade = (clock: LogClock, to: number): void => {
    if (to <= version) {
      // A machine whose earlier versions were deleted is created at its first one.
      if (to > 0) upgradeIndex ??= clock.index
      return
    }
    backend.upgrade(to, clock)
    version = to
    upgradeIndex = clock.index
  }

  const removedMessage = `the state machine ${machine.name} was removed`

  const replica: Replica = {
    machine,
    schedule,
    upgradeFailure: undefined,
    onCommand: undefined,
    sessions,
    keys,
    stateName: () => backend.stateName?.current,
    replayCheck,
    lifecycle: () => lifecycle,
    checkRemoved: () =>
      lifecycle === "Removed"
        ? new MachineNotActive({ machine: machine.name, isRemoved: true, lacking: [] })
        : undefined,
    version: () => version,
    upgradeIndex: () => upgradeIndex,
    migrations: () => migrations,
    migrationIndex: () => migrationIndex,
    isFull: () => isFull,
    firstAlarm: firstAlarm.await,
    advance: (from, to) => {
      sessions.passTime(from, to)
      if (to.uptimeMillis >= keys.nextExpiryMillis) keys.expire(to.uptimeMillis)
      backend.beforeEntry?.(from, to, lifecycle === "Present")
      backend.applied.reach(to.index)
    },
    applyEntry: ({ index, kind, payload }, clock, decoded) => {
      // The entry was admitted before the removal was applied.
      if (lifecycle === "Removed")
        return kind === "Command" || kind === "Session"
          ? new CommandFailed({ index, isApplied: false, detail: removedMessage })
          : EntryResult.ignored
      // Only at version 0 does a machine begin without an upgrade.
      if (lifecycle === "Absent")
        Versions.checkNotDeleted(machine, kind === "Upgrade" ? UpgradeEntry.fromPayload(payload) : 0)
      lifecycle = "Present"
      switch (kind) {
        case "Command":
          return applyOnce(Envelope.parse(payload), toMeta(clock), decoded)
        case "Session": {
          const { body, caller, key, session } = Envelope.parseRecord(payload)
          return session._tag === "Command"
            ? applyOnce({ session, caller, key, body }, toMeta(clock), decoded)
            : { _tag: "SessionAnswer", answer: sessions.applyRecord(session, toMeta(clock)) }
        }
        case "Schedule": {
          const entry = ScheduleEntry.decode(payload)
          const meta = toMeta(clock, Sender.timer)
          if (entry._tag === "Fire")
            return applyOnce({ timerId: entry.id, body: entry.command }, meta, decoded)
          return ScheduleRules.apply(schedule, entry, meta) ? EntryResult.done : EntryResult.ignored
        }
        case "Upgrade":
          upgrade(clock, UpgradeEntry.fromPayload(payload))
          return EntryResult.done
        case "Migration": {
          const { change, engine } = MigrationHistory.decodeEntry(payload)
          const { length } = migrations.hashes
          backend.applied.reach(index)
          // `MigrationPlan` predicts these changes.
          renameState(nameStateAt(index))
          replayCheck!.setEngine(engine, index)
          migrations = MigrationHistory.applyChange(migrations, change, (next) =>
            backend.migrate!(next, clock)
          )
          if (migrations.hashes.length > length) migrationIndex = index
          return EntryResult.done
        }
        case "Alarm":
          renameState(nameStateAt(index))
          setFull(payload[0] === 1)
          return EntryResult.done
        case "Check":
        case "Configuration":
        case "NoOp":
          return EntryResult.done
      }
    },
    view: () => backend.applied,
    subscribe: (request, onReady) => {
      const subscription = Requests.subscribe(machine, backend.applied, liveQueries, request, onReady)
      return {
        next: () => {
          if (lifecycle === "Removed") throw new Error(removedMessage)
          return subscription.next()
        },
        close: () => subscription.close()
      }
    },
    liveQueries: () => liveQueries,
    upgrade,
    checkSchedule: (to) => {
      for (const item of schedule.iterate({ state: "Pending" })) {
        try {
          Versions.checkItem(machine, to, item.kind === "Job", item.payload)
        } catch (cause) {
          throw new Error(
            `the scheduled item ${item.id} could not run: ${messageOf(cause)}. Keep its command or job, or cancel it`,
            { cause }
          )
        }
      }
    },
    remove: () => {
      if (lifecycle === "Removed") return
      lifecycle = "Removed"
      sessions.restore(undefined)
      keys.restore()
      schedule.clear()
      const { state } = backend.applied
      // Wakes the subscribers, so that they fail.
      backend.applied.upgrade(state, version)
      liveQueries.onRemoved()
      if (files !== undefined) return
      // Frees the memory of the state.
      backend = makeBackend(machine)
      applyOnce = Commands.make(replica, backend, planner)
      liveQueries = LiveQueries.make(machine, backend.applied, keptAnswers)
    },
    snapshot: () => {
      const sessionTable = sessions.toSection() ?? new Uint8Array()
      const items = schedule.snapshot()
      const { chunks: keyChunks, totals } = keys.snapshot()
      return {
        section: {
          name: machine.name,
          version,
          ...(upgradeIndex !== undefined && { upgradeIndex }),
          ...(migrations !== MigrationHistory.empty && { migrations }),
          ...(migrationIndex !== undefined && { migrationIndex }),
          ...(isFull && { isFull }),
          ...ScheduleReport.summarize(schedule),
          ...(backend.stateName && { stateName: backend.stateName.current }),
          ...replayCheck?.saved,
          signatureHash: Signature.hash(machine.signatures()[version]!),
          ...(totals && { keys: totals }),
          sessionBytes: sessionTable.byteLength + (totals?.savedBytes ?? 0),
          ...items.section
        },
        chunks: concat(
          sessionTable.byteLength > 0 ? [sessionTable] : [],
          keyChunks,
          items.chunks,
          backend.snapshot()
        )
      }
    },
    encodeState: () => backend.snapshot(),
    digest: () =>
      StateDigest.combine([
        StateDigest.ofChunks(
          concat(
            [sessions.toSection() ?? new Uint8Array()],
            keys.snapshot().chunks,
            schedule.snapshot().chunks
          )
        ),
        backend.digest()
      ]),
    restore: (section, index) => {
      const { scheduleBytes, sessionBytes, version: to } = section
      Versions.checkSupported(machine, to, index)
      const tableBytes = sessionBytes + scheduleBytes
      const sessionTable = new Uint8Array(sessionBytes)
      const items = schedule.restore(section)
      let filled = 0
      const restoration = backend.restore({ index, version: to })
      return {
        add: (chunk) => {
          const taken = Math.min(tableBytes - filled, chunk.byteLength)
          const ofSessions = chunk.subarray(0, Math.max(0, sessionBytes - filled))
          if (filled < sessionBytes) sessionTable.set(ofSessions, filled)
          items.add(chunk.subarray(ofSessions.byteLength, taken))
          filled += taken
          if (taken < chunk.byteLength) restoration.add(chunk.subarray(taken))
        },
        step: () => items.step?.() === true || restoration.step?.() === true,
        finish: () => {
          if (filled < tableBytes)
            throw new RangeError(
              `the snapshot has ${filled} bytes of ${machine.name}, but its metadata says that the sessions and the schedule have ${tableBytes}`
            )
          items.finish()
          const keysStart = sessionBytes - (section.keys?.savedBytes ?? 0)
          if (keysStart < 0)
            throw new RangeError(`the snapshot lacks the idempotency keys of ${machine.name}`)
          sessions.restore(keysStart === 0 ? undefined : sessionTable.subarray(0, keysStart))
          keys.restore(section.keys, sessionTable.subarray(keysStart))
          restoration.finish()
          items.install()
          version = to
          schedule.pauses.set(section.paused)
          setFull(section.isFull === true)
          renameState(section.stateName ?? nameStateAt(0))
          replayCheck?.restore(section)
          upgradeIndex = section.upgradeIndex
          migrations = section.migrations ?? MigrationHistory.empty
          migrationIndex = section.migrationIndex
          lifecycle = "Present"
          keys.onRestored()
        }
      }
    }
  }
  let applyOnce = Commands.make(replica, backend, planner)
  return replica
}

const concat = <A>(...parts: ReadonlyArray<Iterable<A>>): Iterable<A> => ({
  *[Symbol.iterator]() {
    for (const part of parts) yield* part
  }
})
