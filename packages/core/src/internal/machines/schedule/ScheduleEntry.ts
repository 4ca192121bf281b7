/**
 * The payload of a `Schedule` entry; ScheduleRules has its effect. An entry carries all that is random or
 * depends on the application, so that it can be applied without the application's code.
 *
 * The first byte is a code. After 0 (`Fire`) and 1 (`Done`), which nearly every item needs, come the length
 * of the id in one byte, the id, and the command of a `Fire`. After 2 comes any other entry as JSON.
 */
import * as Bytes from "effect/Bytes"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { MachineId } from "../../raft/model/MachineId.ts"
import { Kind } from "../model/EntryKinds.ts"
import { LastError } from "./LastError.ts"

const id = Schema.String
const error = LastError
/**
 * Names an attempt, so that a report that is late or repeated has no effect. A `Retry` restarts the count,
 * but changes `dueMillis`.
 */
const attempt = { id, dueMillis: Schema.Finite, term: Schema.Natural, attempt: Schema.Natural }

const JsonEntry = Schema.TaggedUnion({
  /** An operator removes an item. */
  Cancel: { id },
  /** An operator makes a failed item due again, with all its attempts. */
  Retry: { id },
  /** An operator pauses or resumes a command or job, or without a name, all of them. */
  SetPaused: { name: Schema.optionalKey(Schema.String), isPaused: Schema.Boolean },
  /** The leader records a cron that its release has added or changed. It removes one with a `Cancel`. */
  SetCron: {
    label: Schema.String,
    text: Schema.String,
    name: Schema.String,
    kind: Schema.Literals(["Command", "Job"]),
    payload: Schema.Uint8Array,
    nextMillis: Schema.Finite
  },
  FireCron: { id, dueMillis: Schema.Finite, nextMillis: Schema.Finite },
  /** The leader is about to run an item that may have ended an earlier leader. */
  AttemptStarted: { id },
  /** The attempt that was started in `term` was stopped in order, and does not count. */
  AttemptInterrupted: { id, term: Schema.Natural },
  AttemptFailed: { ...attempt, error, backoffMillis: Schema.Natural },
  /** The item gets no more attempts. `onFailure` is a command, which becomes a timer. */
  Failed: {
    ...attempt,
    error,
    onFailure: Schema.optionalKey(Schema.Struct({ name: Schema.String, payload: Schema.Uint8Array }))
  },
  /** What a timer's handler in memory has thrown on the leader. */
  ErrorReported: { id, error },
  /** Removes the oldest of the items that have failed at this time or earlier. */
  ExpireFailed: { untilMillis: Schema.Finite }
})

export type ScheduleEntry =
  /** Runs a timer. The table has the command too; the entry repeats it for the readers of the log. */
  | { readonly _tag: "Fire"; readonly id: string; readonly command: Uint8Array }
  /** A job has succeeded. */
  | { readonly _tag: "Done"; readonly id: string }
  | typeof JsonEntry.Type

const codes = { Fire: 0, Done: 1, json: 2 }
const Json = Schema.fromJsonString(Schema.toCodecJson(JsonEntry))
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()]

export const encode = (entry: ScheduleEntry): Uint8Array => {
  if (entry._tag !== "Fire" && entry._tag !== "Done")
    return Bytes.concat([Uint8Array.of(codes.json), encoder.encode(Schema.encodeSync(Json)(entry))])
  const head = [Uint8Array.of(codes[entry._tag], entry.id.length), encoder.encode(entry.id)]
  return Bytes.concat(entry._tag === "Fire" ? [...head, entry.command] : head)
}

/** The item of a `Fire` or a `Done`. */
export const readId = (payload: Uint8Array): string => decoder.decode(payload.subarray(2, 2 + payload[1]!))

/** The command of a `Fire`, as a view of the payload. */
export const findCommand = (payload: Uint8Array): Uint8Array | undefined =>
  payload[0] === codes.Fire ? payload.subarray(2 + payload[1]!) : undefined

/** Throws if the payload is invalid. */
export const decode = (payload: Uint8Array): ScheduleEntry => {
  const command = findCommand(payload)
  if (command !== undefined) return { _tag: "Fire", id: readId(payload), command }
  if (payload[0] === codes.Done) return { _tag: "Done", id: readId(payload) }
  return Schema.decodeSync(Json)(decoder.decode(payload.subarray(1)))
}

export const toProposal = (machine: { readonly id: MachineId }, entry: ScheduleEntry) => ({
  kind: Kind.Schedule,
  machine: machine.id,
  payload: encode(entry)
})

const reports = new Set<ScheduleEntry["_tag"]>(["Done", "AttemptInterrupted", "AttemptFailed", "Failed"])

/**
 * Whether the entry says how an attempt has ended. Only these may be forwarded, by a node that no longer
 * leads.
 */
export const isReport = (payload: Uint8Array): boolean => {
  const entry = Result.try(() => decode(payload))
  return Result.isSuccess(entry) && reports.has(entry.success._tag)
}
