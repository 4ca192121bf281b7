/**
 * What the leader logs in the place of a command whose handler it has run. It is the body of the command's
 * envelope, in an entry of the kind `Command`, `Session` or `Schedule`, and can be read without the
 * application. Little-endian:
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

const outcomes = ["NotEvaluated", "Success", "Error", "Defect"] as const

export interface EvaluatedCommand extends Tagged {
  readonly outcome: "Success" | "Error" | "Defect"
  readonly before: StateName
  /** The same as `before` if the command changes nothing. */
  readonly after: StateName
  /** The `meta.timestampMillis` of its handler. */
  readonly timestampMillis: number
  /** The `_tag` of its error, for the dashboard, or {@link overLimitTag}; otherwise empty. */
  readonly errorTag: string
  /** For the nodes' logs: the message of a defect, or an error that no caller gets. */
  readonly detail: string
  readonly reply: Uint8Array
  /** For `Evaluation.replay`; empty if there are none. */
  readonly writes: Uint8Array
  /** New items of the schedule, whose ids are not final, and cancelled keys. */
  readonly steps: ReadonlyArray<Item | string>
  /** What the handler has thrown. It is not encoded, so only the leader has it. */
  readonly cause?: unknown
}

/** The `errorTag` of a defect that is a `LimitExceeded`. */
export const overLimitTag = "LimitExceeded"

export const noBytes = new Uint8Array()

const slab = new ByteSlab()
const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
const toUtf8 = (text: string) => (text === "" ? noBytes : encoder.encode(text))

/**
 * A copy of `payload`, with `evaluated` in the place of the `body` that ends it. Without `evaluated`, the
 * entry only asks for the decision of its session, of its idempotency key or of the schedule.
 */
export const encode = (payload: Uint8Array, body: Uint8Array, evaluated?: EvaluatedCommand): Uint8Array => {
  const headBytes = payload.byteLength - body.byteLength
  const numbers = evaluated ? [...evaluated.before, evaluated.timestampMillis, ...evaluated.after] : []
  const parts = evaluated ? toParts(evaluated) : []
  let sizeBytes = headBytes + 5 + 8 * numbers.length
  for (const part of parts) sizeBytes += 4 + part.byteLength
  const bytes = slab.take(sizeBytes)
  const writer = new Writer(bytes, 0)
  writer.raw(payload.subarray(0, headBytes))
  writer.uint32(evaluatedMarker)
  writer.byte(outcomes.indexOf(evaluated?.outcome ?? "NotEvaluated"))
  for (const number of numbers) writer.natural(number)
  for (const part of parts) writer.bytestring(part)
  return bytes
}

/** A step is the record of an item, or an empty part and then a cancelled key. */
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

/** An upper bound on the encoded size of a step. A character takes up to six bytes in JSON. */
export const stepBytes = (step: Item | string): number =>
  8 +
  (typeof step === "string"
    ? 3 * step.length
    : sizeOf(step) + 5 * (step.name.length + (step.key?.length ?? 0)))

/** Returns a reader that is at the outcome. */
const open = (body: Uint8Array): Reader => {
  const reader = new Reader(body, 0, body.byteLength)
  if (reader.uint32() !== evaluatedMarker)
    throw new Error(
      "the entry belongs to an in-memory state machine, but this binary has a database for that machine"
    )
  return reader
}

/**
 * Whether a command must be evaluated again, because it was not evaluated on the `current` state. It is also
 * stale if the leader's clock went back before it was appended, so that the time of handlers never
 * decreases.
 */
export const isStale = (
  { body }: Envelope.Envelope,
  current: StateName,
  entry: Pick<LogClock, "timestampMillis">
): boolean => {
  const reader = open(body)
  if (outcomes[reader.byte()] === "NotEvaluated") return true
  const isSameState = reader.natural() === current[0] && reader.natural() === current[1]
  return !isSameState || reader.natural() > entry.timestampMillis
}

/**
 * Returns `undefined` for a command that was not evaluated. The writes and the steps are views of the body.
 */
export const decode = ({ body, caller }: Envelope.Envelope): EvaluatedCommand | undefined => {
  const reader = open(body)
  const outcome = outcomes[reader.byte()]
  if (outcome === undefined) throw new Error("an evaluated command has an unknown outcome")
  if (outcome === "NotEvaluated") return undefined
  const evaluated: EvaluatedCommand = {
    outcome,
    before: [reader.natural(), reader.natural()],
    timestampMillis: reader.natural(),
    after: [reader.natural(), reader.natural()],
    _tag: readText(reader),
    errorTag: readText(reader),
    detail: readText(reader),
    // The session table keeps it for longer than the log keeps the entry.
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
    if (record.byteLength === 0) steps.push(readText(reader))
    else steps.push(decodeItem(record))
  }
  return steps
}

/** All that the log has of the call itself. */
export const toNameAndCaller = ({ _tag, "~caller": caller }: Tagged): Tagged =>
  caller === undefined ? { _tag } : { _tag, "~caller": caller }
