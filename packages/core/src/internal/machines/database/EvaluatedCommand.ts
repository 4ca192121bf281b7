/**
 * The format in which a database's commands are stored in the log. Only the leader evaluates a command (runs
 * its handler; see `Batch`). It then logs what the handler has done instead of the command's payload, so that
 * every node can apply the entry without the application's code.
 *
 * An entry is valid only for the state on which it was evaluated. It identifies that state by its _state
 * name_, a pair of numbers that changes with every write (see `StateName`).
 *
 * These bytes are the body of the command's envelope, in an entry of the kind `Command`, `Session` or
 * `Schedule`. Numbers are little-endian:
 *
 * | bytes | what                                                                                       |
 * | ----- | ------------------------------------------------------------------------------------------ |
 * | 4     | a marker, in the place of the hash that names a method                                     |
 * | 1     | the outcome: 0 not evaluated, after which nothing follows, 1 success, 2 error, 3 defect    |
 * | 16    | the name of the state that it was evaluated on (two float64)                               |
 * | 8     | the time of the evaluation (float64)                                                       |
 * | 16    | the name of the state after it                                                             |
 * | …     | name, error tag, detail, reply, writes, and each schedule step, all after their length (4) |
 */
import type { LogClock } from "../model/ApplyMeta.ts"
import { ByteSlab } from "../../util/ByteSlab.ts"
import type * as Envelope from "../model/Envelope.ts"
import { evaluatedMarker, type Tagged } from "../model/Handler.ts"
import type { StateName } from "../model/SnapshotMeta.ts"
import { decodeItem, encodeItem, type Item, sizeOf } from "../schedule/Item.ts"
import { Reader, Writer } from "../../raft/wire/MessageBytes.ts"

// An outcome is stored as its index in this array, so the order must not change.
const outcomes = ["NotEvaluated", "Success", "Error", "Defect"] as const

/** What a handler has done. `_tag` is the name of its command. */
export interface EvaluatedCommand extends Tagged {
  readonly outcome: "Success" | "Error" | "Defect"
  /** The name of the state on which the handler ran. */
  readonly before: StateName
  /** The name of the state after the command. It is the same as `before` if the command changes nothing. */
  readonly after: StateName
  /** The time that the handler saw as `meta.timestampMillis`. */
  readonly timestampMillis: number
  /**
   * The `_tag` of the handler's error, which the dashboard shows, or {@link overLimitTag}. Otherwise empty.
   */
  readonly errorTag: string
  /**
   * A text for the nodes to log: the message of a defect, or the error of a scheduled command, which has no
   * caller to receive it.
   */
  readonly detail: string
  /** The encoded reply for the caller. */
  readonly reply: Uint8Array
  /** The writes to the database, in the form that `Evaluation.replay` takes. Empty if there are none. */
  readonly writes: Uint8Array
  /**
   * The handler's changes to the schedule, in order. An `Item` is a timer or job to add, and a string is the
   * key of one to cancel. An item gets its final id only when the entry is applied, because the id depends on
   * the log index.
   */
  readonly steps: ReadonlyArray<Item | string>
  /** What the handler has thrown. It is not encoded, so only the leader has it. */
  readonly cause?: unknown
}

/** The `errorTag` of a defect that is a `LimitExceeded`. */
export const overLimitTag = "LimitExceeded"

export const noBytes = new Uint8Array()

/** The sizes of the parts of the format, in bytes. */
const markerBytes = 4
const outcomeBytes = 1
const numberBytes = 8
const lengthBytes = 4

const slab = new ByteSlab()
const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
const toUtf8 = (text: string) => (text === "" ? noBytes : encoder.encode(text))

/**
 * Returns a copy of an entry's `payload`, in which `evaluated` replaces the `body` at its end. The envelope
 * before the body, with the session, the idempotency key or the timer's id, stays as it is.
 *
 * The leader omits `evaluated` if it has no result, usually because it expects the command to be a duplicate.
 * When that entry is applied, the session, the idempotency key or the schedule decides whether the command is
 * to run. If it is, the entry counts as stale (see {@link isStale}).
 */
export const encode = (payload: Uint8Array, body: Uint8Array, evaluated?: EvaluatedCommand): Uint8Array => {
  const headBytes = payload.byteLength - body.byteLength
  const numbers = evaluated ? [...evaluated.before, evaluated.timestampMillis, ...evaluated.after] : []
  const parts = evaluated ? toParts(evaluated) : []
  let sizeBytes = headBytes + markerBytes + outcomeBytes + numberBytes * numbers.length
  for (const part of parts) sizeBytes += lengthBytes + part.byteLength
  const bytes = slab.take(sizeBytes)
  const writer = new Writer(bytes, 0)
  writer.raw(payload.subarray(0, headBytes))
  writer.uint32(evaluatedMarker)
  writer.byte(outcomes.indexOf(evaluated?.outcome ?? "NotEvaluated"))
  for (const number of numbers) writer.natural(number)
  for (const part of parts) writer.bytestring(part)
  return bytes
}

/**
 * The fields of variable length, in their stored order. A new item takes one part, which is never empty. A
 * cancellation takes two: an empty part that marks it, and then the key.
 */
const toParts = ({
  _tag,
  detail,
  errorTag,
  reply,
  steps,
  writes
}: EvaluatedCommand): ReadonlyArray<Uint8Array> => [
  toUtf8(_tag),
  toUtf8(errorTag),
  toUtf8(detail),
  reply,
  writes,
  ...steps.flatMap((step) => (typeof step === "string" ? [noBytes, toUtf8(step)] : [encodeItem(step)]))
]

/**
 * An upper bound on the encoded size of a step, including the lengths of up to two parts. A character of a
 * cancelled key takes up to three bytes in UTF-8. An item's name and key are JSON, where a character takes up
 * to six bytes, of which `sizeOf` has counted one.
 */
export const stepBytes = (step: Item | string): number =>
  2 * lengthBytes +
  (typeof step === "string"
    ? 3 * step.length
    : sizeOf(step) + 5 * (step.name.length + (step.key?.length ?? 0)))

/** Checks the marker, and returns a reader whose next byte is the outcome. */
const readMarker = (body: Uint8Array): Reader => {
  const reader = new Reader(body, 0, body.byteLength)
  if (reader.uint32() !== evaluatedMarker)
    throw new Error(
      "the entry belongs to an in-memory state machine, but this binary has a database for that machine"
    )
  return reader
}

/**
 * Whether the entry must have no effect, so that the leader has to evaluate its command again. That is so if:
 *
 * - It was not evaluated at all.
 * - It was evaluated on a different state than the `current` one.
 * - Its handler saw a later time than the entry's timestamp, because the leader's clock went back in between.
 *   The next handler could otherwise see an earlier time than this one did.
 */
export const isStale = (
  { body }: Envelope.Envelope,
  current: StateName,
  entry: Pick<LogClock, "timestampMillis">
): boolean => {
  const reader = readMarker(body)
  if (outcomes[reader.byte()] === "NotEvaluated") return true
  const isSameState = reader.natural() === current[0] && reader.natural() === current[1]
  if (!isSameState) return true
  const evaluatedMillis = reader.natural()
  return evaluatedMillis > entry.timestampMillis
}

/**
 * Returns `undefined` for a command that was not evaluated, and throws if the body is malformed. The writes
 * and the steps are not copied, but are views of the body.
 */
export const decode = ({ body, caller }: Envelope.Envelope): EvaluatedCommand | undefined => {
  const reader = readMarker(body)
  const outcome = outcomes[reader.byte()]
  if (outcome === undefined) throw new Error("the entry of a SQL command has an invalid outcome code")
  if (outcome === "NotEvaluated") return undefined
  // Each field advances the reader, so they must be in the stored order.
  const evaluated: EvaluatedCommand = {
    outcome,
    before: [reader.natural(), reader.natural()],
    timestampMillis: reader.natural(),
    after: [reader.natural(), reader.natural()],
    _tag: readText(reader),
    errorTag: readText(reader),
    detail: readText(reader),
    // A copy, because the session table may keep the reply for longer than the log keeps the entry.
    reply: reader.bytestring().slice(),
    writes: reader.bytestring(),
    steps: readSteps(reader)
  }
  return caller === undefined ? evaluated : { ...evaluated, "~caller": caller }
}

const readText = (reader: Reader): string => {
  const length = reader.uint32()
  return length === 0 ? "" : decoder.decode(reader.raw(length))
}

const readSteps = (reader: Reader): EvaluatedCommand["steps"] => {
  const steps: Array<Item | string> = []
  while (reader.remaining() > 0) {
    const record = reader.bytestring()
    const isCancellation = record.byteLength === 0
    if (isCancellation) steps.push(readText(reader))
    else steps.push(decodeItem(record))
  }
  return steps
}

/**
 * Reduces a command to its name and its caller. The log has nothing else of the original call, because the
 * payload is not stored.
 */
export const toNameAndCaller = ({ _tag, "~caller": caller }: Tagged): Tagged =>
  caller === undefined ? { _tag } : { _tag, "~caller": caller }
