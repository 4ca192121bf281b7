/**
 * The replicated state of one state machine on a node: its instance, its version, its schedule, and the sessions of its
 * clients, which decide whether a command from a session is applied.
 *
 * Sessions belong to a machine, not to the log. Their limits depend on the sizes of replies, and a node that replays the
 * log past a state on disk lacks those.
 */
import type * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import { BinaryTooOld, CommandFailed, IncompatibleSchema, messageOf } from "../../RaftError.ts"
import type { Applied } from "../calls/Proposals.ts"
import type { ApplyMeta, CommandMeta, LogClock } from "../model/ApplyMeta.ts"
import * as ErrorText from "../model/ErrorText.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import * as LocalCause from "../model/LocalCause.ts"
import type { LogEntry, ProposalKind } from "../model/LogEntry.ts"
import type { LogIndex } from "../model/LogIndex.ts"
import {
  CommandDefect,
  type CommandResult,
  type Instance,
  type LiveQueries,
  type Machine,
  MissingReply,
  type Restoration,
  type Subscribe,
  type Tagged
} from "../model/Machine.ts"
import * as Signature from "../model/Signature.ts"
import type { Section } from "../model/Snapshot.ts"
import * as StateDigest from "../model/StateDigest.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import { StorageError } from "../ports/RaftStorage.ts"
import { Planner } from "../schedule/Planner.ts"
import * as ScheduleEntry from "../schedule/ScheduleEntry.ts"
import { payloadOf, ScheduleTable } from "../schedule/ScheduleTable.ts"
import * as SessionRecord from "../sessions/SessionRecord.ts"
import type { SessionAnswer } from "../sessions/SessionRecord.ts"
import { SessionTable } from "../sessions/SessionTable.ts"

/** The group has not switched to `version`, and the state is unchanged. */
export interface UpgradeFailure {
  readonly version: number
  readonly error: string
  /** The entry whose scripts have failed; absent if the leader has not proposed one. */
  readonly entry?: { readonly index: LogIndex; readonly payload: Uint8Array }
}

export const describeFailure = ({ machine, version }: Replica, failure: UpgradeFailure): string =>
  `The group stays at version ${version()} of ${machine.name}, because the upgrade to version ${failure.version} has failed: ` +
  `${ErrorText.escape(failure.error)}. Nothing was changed. Deploy a binary with a corrected version, or the previous one` +
  (failure.entry === undefined ? "" : ". Or correct the data, and restart the nodes")

/**
 * All functions are synchronous. An exception stops the node. It would also occur on every other node, except if this
 * process has used up its stack or memory, or runs an older binary.
 */
export interface Replica {
  readonly machine: Machine
  readonly schedule: ScheduleTable
  /** "Absent" until the first entry of this machine is applied. */
  readonly lifecycle: () => "Absent" | "Present" | "Removed"
  /** The state machine's current version. */
  readonly version: () => number
  /** The index of the entry with which that version began; `undefined` for version 0. */
  readonly upgradeIndex: () => LogIndex | undefined
  /** The last upgrade that has failed on this node since it started. It is no part of the replicated state. */
  upgradeFailure: UpgradeFailure | undefined
  /** Set by the dashboard. Called after each command, whose `tag` is unknown if it could not be decoded. Must not throw. */
  onCommand:
    | ((tag: string | undefined, result: CommandResult | CommandFailed, meta: ApplyMeta) => void)
    | undefined
  /** Whether the alarm of its quota is raised. */
  readonly isFull: () => boolean
  /** Waits until that alarm is raised for the first time. */
  readonly firstAlarm: Effect.Effect<void>
  /** Called for every entry of the log, with the clock of the one before it. */
  readonly advance: (from: LogClock, to: LogClock) => void
  /**
   * Applies an entry of this machine. Returns the state machine's reply or `CommandFailed` for a command, a `SessionAnswer` for
   * a session's entry, `true` if it has removed an item of the schedule, and otherwise `undefined`. `decoded` is the entry's command, if the newest version has decoded it.
   */
  readonly apply: (entry: LogEntry, clock: LogClock, decoded?: Tagged) => unknown
  readonly view: () => AppliedState
  readonly subscribe: Subscribe
  readonly liveQueries: () => LiveQueries
  /** What an `Upgrade` entry without scripts does. */
  readonly upgrade: (clock: LogClock, to: number) => void
  /** Throws if that version could not run an item of the schedule. */
  readonly checkSchedule: (version: number) => void
  /** Drops the state, the sessions and the schedule. */
  readonly remove: () => void
  /** Later entries do not change it. The chunks are the sessions, the schedule, and the state unless that is on disk. */
  readonly snapshot: () => { readonly section: Section; readonly chunks: Iterable<Uint8Array> }
  /** The chunks of `snapshot` that are the state. */
  readonly encodeState: () => Iterable<Uint8Array>
  /** Captures the current state with its sessions and schedule, and returns steps that compute its digest. */
  readonly digest: () => StateDigest.Steps
  /** Begins to replace everything with a snapshot that was taken after `index`. Its chunks may have any size. */
  readonly restore: (section: Section, index: LogIndex) => Restoration
}

/** With `files` the state is theirs, and is neither in the snapshots that are taken, nor read from those that are restored. */
export const make = (machine: Machine, files?: { readonly state: unknown }): Replica => {
  let instance = files === undefined ? machine.make() : overFiles(machine, files.state)
  const sessions = new SessionTable()
  const schedule = new ScheduleTable()
  const planner = new Planner(machine, schedule)
  const supported = machine.version
  let version = machine.firstVersion
  let upgradeIndex: LogIndex | undefined
  let isFull = false
  let lifecycle: ReturnType<Replica["lifecycle"]> = "Absent"
  const firstAlarm = Latch.makeUnsafe()

  const setFull = (isRaised: boolean): void => {
    isFull = isRaised
    if (isRaised) firstAlarm.openUnsafe()
  }

  const toMeta = ({
    index,
    term,
    termStartMillis,
    timestampMillis,
    uptimeMillis
  }: LogClock): CommandMeta => ({
    index,
    term,
    timestampMillis,
    termStartMillis,
    uptimeMillis,
    machineVersion: version,
    schedule: planner.schedule,
    cancel: planner.cancel
  })

  /**
   * Runs the scripts of an entry, and returns whether they have succeeded. An entry that creates the machine lacks those of
   * the versions that its leader's binary has deleted, so this binary's own come first.
   */
  const migrate = (clock: LogClock, to: number, payload: Uint8Array): boolean => {
    const { migrations } = machine
    const carried = UpgradeEntry.decodeScripts(payload).slice(version - to)
    if (migrations === undefined || to - carried.length > supported) return true
    const scripts = [...migrations.scripts.slice(version + 1, to + 1 - carried.length), ...carried]
    try {
      migrations.run(instance.view().state, scripts, { ...clock, machineVersion: version })
      return true
    } catch (cause) {
      if (!(cause instanceof CommandDefect)) throw cause
      const entry = { index: clock.index, payload: payload.slice() }
      replica.upgradeFailure = { version: to, error: cause.message, entry }
      return false
    }
  }

  const upgrade = (clock: LogClock, to: number, payload = UpgradeEntry.toPayload(to)): void => {
    // A binary without the version runs the scripts too: only if they succeed is it too old.
    if (to > version && !migrate(clock, to, payload)) return
    // A machine whose earlier versions were deleted is created at its first one.
    if (to > version || (to > 0 && upgradeIndex === undefined)) upgradeIndex = clock.index
    if (to <= version) return
    if (to > supported)
      throw new BinaryTooOld({ machine: machine.name, index: clock.index, version: to, supported })
    instance.upgrade(version, to)
    version = to
  }

  const applyCommand = (
    bytes: Uint8Array,
    meta: ApplyMeta,
    decoded: Tagged | undefined,
    overQuota: ApplyMeta["overQuota"] = "Refuse"
  ): CommandResult | CommandFailed => {
    planner.begin(meta)
    let command: Tagged | undefined
    let result: CommandResult | CommandFailed
    try {
      command =
        decoded !== undefined && version === supported
          ? decoded
          : (machine.decodeAt?.(version, bytes) ?? machine.command.decode(bytes))
      result = instance.apply(command, isFull ? { ...meta, overQuota } : meta)
      planner.end(!result.isError)
    } catch (cause) {
      const isApplied = cause instanceof MissingReply
      planner.end(isApplied)
      if (cause instanceof StorageError) throw cause
      const thrown = command === undefined ? cause : LocalCause.inCommand(machine.name, command._tag, cause)
      if (!(cause instanceof CommandDefect)) throw thrown
      result = new CommandFailed({ index: meta.index, isApplied, detail: messageOf(cause) })
      LocalCause.attach(result, thrown)
    }
    replica.onCommand?.(command?._tag, result, meta)
    return result
  }

  const applyRecord = (record: Uint8Array, meta: ApplyMeta, decoded: Tagged | undefined): SessionAnswer =>
    sessions.apply(SessionRecord.decode(record), meta, (command) => {
      const reply = applyCommand(command, meta, decoded)
      return reply instanceof CommandFailed ? reply : encodeReply(machine, meta.index, reply)
    })

  /** The item may be gone: it was fired, cancelled or replaced since the leader has proposed this entry. */
  const applyScheduled = (
    payload: Uint8Array,
    meta: ApplyMeta
  ): CommandResult | CommandFailed | true | undefined => {
    const { command, id } = ScheduleEntry.decode(payload)
    const item = schedule.get(id)
    // The leader only estimates the timestamp of its entry. If that is too early, it proposes another one.
    if (item === undefined || (command !== undefined && meta.timestampMillis < item.dueMillis))
      return undefined
    schedule.remove(item)
    return command === undefined ? true : applyCommand(command, meta, undefined, "Allow")
  }

  const removed = () => `the state machine ${machine.name} was removed`

  const replica: Replica = {
    machine,
    schedule,
    upgradeFailure: undefined,
    onCommand: undefined,
    lifecycle: () => lifecycle,
    version: () => version,
    upgradeIndex: () => upgradeIndex,
    isFull: () => isFull,
    firstAlarm: firstAlarm.await,
    advance: (from, to) => {
      sessions.passTime(from, to)
      instance.onEntry(to.index)
      if (machine.scrub !== undefined && lifecycle === "Present" && scrubStep(from) !== scrubStep(to))
        machine.scrub(instance.view().state)
    },
    apply: ({ index, kind, payload }, clock, decoded) => {
      // The entry was admitted before the removal was applied.
      if (lifecycle === "Removed")
        return kind === "Command" || kind === "Session"
          ? new CommandFailed({ index, isApplied: false, detail: removed() })
          : undefined
      // Only at version 0 does a machine begin without an upgrade.
      if (lifecycle === "Absent")
        checkNotDeleted(machine, kind === "Upgrade" ? UpgradeEntry.fromPayload(payload) : 0)
      lifecycle = "Present"
      switch (kind) {
        case "Command":
          return applyCommand(payload, toMeta(clock), decoded)
        case "Session":
          return applyRecord(payload, toMeta(clock), decoded)
        case "Schedule":
          return applyScheduled(payload, toMeta(clock))
        case "Upgrade":
          return upgrade(clock, UpgradeEntry.fromPayload(payload), payload)
        case "Alarm":
          setFull(payload[0] === 1)
          return undefined
        case "Check":
        case "Configuration":
        case "NoOp":
          return undefined
      }
    },
    view: () => instance.view(),
    subscribe: (request, onReady) => {
      const subscription = instance.subscribe(request, onReady)
      return {
        next: () => {
          if (lifecycle === "Removed") throw new Error(removed())
          return subscription.next()
        },
        close: () => subscription.close()
      }
    },
    liveQueries: () => instance.liveQueries,
    upgrade,
    checkSchedule: (to) => {
      for (const item of schedule.all()) {
        try {
          machine.checkItem(to, item.isJob, payloadOf(item))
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
      schedule.restore(new Uint8Array())
      const { state } = instance.view()
      // Wakes those who follow the state, so that they fail.
      instance.view().upgrade(state, version)
      instance.liveQueries.onRemoved()
      if (files === undefined) instance = machine.make()
    },
    snapshot: () => {
      const tables = [sessions.toSection() ?? new Uint8Array(), schedule.toSection()] as const
      return {
        section: {
          name: machine.name,
          version,
          ...(upgradeIndex !== undefined && { upgradeIndex }),
          ...(isFull && { isFull }),
          signatureHash: Signature.hash(machine.signatures()[version]!),
          sessionBytes: tables[0].byteLength,
          scheduleBytes: tables[1].byteLength
        },
        chunks: prepend(
          tables.filter(({ byteLength }) => byteLength > 0),
          instance.snapshot()
        )
      }
    },
    encodeState: () => instance.snapshot(),
    digest: () =>
      StateDigest.combine([
        StateDigest.ofChunks([sessions.toSection() ?? new Uint8Array(), ...toChunks(schedule.toSection())]),
        instance.digest()
      ]),
    restore: (section, index) => {
      const { scheduleBytes, sessionBytes, version: to } = section
      checkNotDeleted(machine, to)
      if (to > supported) throw new BinaryTooOld({ machine: machine.name, index, version: to, supported })
      const tables = new Uint8Array(sessionBytes + scheduleBytes)
      let filled = 0
      const restoration = instance.restore({ index, version: to })
      return {
        add: (chunk) => {
          const taken = Math.min(tables.byteLength - filled, chunk.byteLength)
          tables.set(chunk.subarray(0, taken), filled)
          filled += taken
          if (taken < chunk.byteLength) restoration.add(chunk.subarray(taken))
        },
        step: restoration.step,
        finish: () => {
          if (filled < tables.byteLength)
            throw new RangeError(
              `the snapshot has ${filled} bytes of ${machine.name}, but its metadata says that the sessions and the schedule have ${tables.byteLength}`
            )
          sessions.restore(sessionBytes === 0 ? undefined : tables.subarray(0, sessionBytes))
          schedule.restore(tables.slice(sessionBytes))
          restoration.finish()
          version = to
          setFull(section.isFull === true)
          upgradeIndex = section.upgradeIndex
          lifecycle = "Present"
        }
      }
    }
  }
  return replica
}

/** The error for data of a version whose class was deleted. */
export const toDeletedVersionError = ({ firstVersion, name }: Machine, version: number) =>
  new IncompatibleSchema({ machine: name, version, detail: "its class was deleted", firstVersion })

const checkNotDeleted = (machine: Machine, version: number): void => {
  if (version < machine.firstVersion) throw toDeletedVersionError(machine, version)
}

/** The interval decides the contents of the state, so it is the same in every release and configuration. */
const scrubStep = ({ timestampMillis }: LogClock): number => Math.floor(timestampMillis / 2_000)

const overFiles = (machine: Machine, state: unknown): Instance => {
  const instance = machine.make()
  instance.adopt(state, { index: 0, version: machine.firstVersion })
  return {
    ...instance,
    snapshot: () => [],
    restore: (origin) => ({ add: constVoid, finish: () => instance.adopt(state, origin) })
  }
}

/** Encodes a reply. If it does not match its schema, only the call fails, not the node. */
export const encodeReply = (
  machine: Machine,
  index: LogIndex,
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

const prepend = <A>(first: ReadonlyArray<A>, others: Iterable<A>): Iterable<A> => ({
  *[Symbol.iterator]() {
    yield* first
    yield* others
  }
})

/** What one step of a digest hashes. */
const digestStepBytes = 256 * 1024

const toChunks = (bytes: Uint8Array): ReadonlyArray<Uint8Array> =>
  Array.from({ length: Math.ceil(bytes.byteLength / digestStepBytes) }, (_, at) =>
    bytes.subarray(at * digestStepBytes, (at + 1) * digestStepBytes)
  )
