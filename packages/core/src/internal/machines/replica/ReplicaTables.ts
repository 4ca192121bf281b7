/**
 * Saves and restores the tables that a replica has beside its state. In a snapshot, sessions, keys and
 * schedule precede the state.
 */
import type { Restoration } from "../../raft/model/Snapshot.ts"
import type { Section } from "../model/SnapshotMeta.ts"
import * as StateDigest from "../model/StateDigest.ts"
import * as ScheduleReport from "../schedule/ScheduleReport.ts"
import type { CommandTarget } from "./Commands.ts"

type Tables = Pick<CommandTarget, "keys" | "schedule" | "sessions">

/**
 * Returns the fields of the section that describe the tables, and their chunks followed by those of the
 * `state`.
 */
export const snapshot = ({ keys, schedule, sessions }: Tables, state: Iterable<Uint8Array>) => {
  const sessionTable = sessions.toSection() ?? new Uint8Array()
  const items = schedule.snapshot()
  const { chunks: keyChunks, totals } = keys.snapshot()
  return {
    section: {
      ...ScheduleReport.summarize(schedule),
      ...(totals && { keys: totals }),
      sessionBytes: sessionTable.byteLength + (totals?.savedBytes ?? 0),
      ...items.section
    },
    chunks: concat(sessionTable.byteLength > 0 ? [sessionTable] : [], keyChunks, items.chunks, state)
  }
}

/** Leaves out the contents of replies, which a release may reword (docs/decisions/start-check.md). */
export const digest = ({ keys, schedule, sessions }: Tables): StateDigest.Steps =>
  StateDigest.ofChunks(concat([sessions.outcomes()], keys.outcomes(), schedule.snapshot().chunks))

/**
 * Passes the bytes after the tables on to `state`. `onReplaced` is called before the watchers of keys are
 * notified.
 */
export const restore = (
  { keys, schedule, sessions }: Tables,
  section: Section,
  state: Restoration,
  onReplaced: () => void
): Restoration => {
  const { name, scheduleBytes, sessionBytes } = section
  const tableBytes = sessionBytes + scheduleBytes
  const sessionTable = new Uint8Array(sessionBytes)
  const items = schedule.restore(section)
  let filled = 0
  return {
    add: (chunk) => {
      const taken = Math.min(tableBytes - filled, chunk.byteLength)
      const ofSessions = chunk.subarray(0, Math.max(0, sessionBytes - filled))
      if (filled < sessionBytes) sessionTable.set(ofSessions, filled)
      items.add(chunk.subarray(ofSessions.byteLength, taken))
      filled += taken
      if (taken < chunk.byteLength) state.add(chunk.subarray(taken))
    },
    step: () => items.step?.() === true || state.step?.() === true,
    finish: () => {
      if (filled < tableBytes)
        throw new RangeError(
          `the snapshot has ${filled} bytes of ${name}, but its metadata says that the sessions and the schedule have ${tableBytes}`
        )
      items.finish()
      const keysStart = sessionBytes - (section.keys?.savedBytes ?? 0)
      if (keysStart < 0) throw new RangeError(`the snapshot lacks the idempotency keys of ${name}`)
      sessions.restore(keysStart === 0 ? undefined : sessionTable.subarray(0, keysStart))
      keys.restore(section.keys, sessionTable.subarray(keysStart))
      state.finish()
      items.install()
      schedule.pauses.set(section.paused)
      onReplaced()
      keys.onRestored()
    }
  }
}

const concat = <A>(...parts: ReadonlyArray<Iterable<A>>): Iterable<A> => ({
  *[Symbol.iterator]() {
    for (const part of parts) yield* part
  }
})
