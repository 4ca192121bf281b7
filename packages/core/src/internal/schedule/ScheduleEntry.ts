/**
 * The payload of a `Schedule` entry, which only the leader proposes: the length of an item's id in one byte, the id, and for a
 * command that is due, that command. Without a command it removes the item: a job has succeeded, or an operator has cancelled it.
 *
 * The table has the command too. The entry repeats it for the readers of the log.
 */
import * as Bytes from "effect/Bytes"

export interface ScheduleEntry {
  readonly id: string
  readonly command?: Uint8Array | undefined
}

const [encoder, decoder] = [new TextEncoder(), new TextDecoder()]

export const encode = ({ command, id }: ScheduleEntry): Uint8Array =>
  Bytes.concat([Uint8Array.of(id.length), encoder.encode(id), command ?? new Uint8Array()])

/** The command is a view of the payload. */
export const decode = (payload: Uint8Array): ScheduleEntry => {
  const idEnd = 1 + (payload[0] ?? 0)
  return {
    id: decoder.decode(payload.subarray(1, idEnd)),
    command: payload.byteLength > idEnd ? payload.subarray(idEnd) : undefined
  }
}
