/**
 * Decoding blocks the node for some microseconds per field, and a field can be two bytes. So those of a
 * request are counted first.
 */
import type { MessageDescriptor } from "effect/protobuf/ProtobufDescriptor"

/** More than a transaction with the most operations has. */
const maxFields = 16_384

const wireTypes = { varint: 0, fixed64: 1, delimited: 2, fixed32: 5 }

/** Whether the bytes are a valid message is left to the decoder. */
export const isExcessiveProtobuf = (root: MessageDescriptor, bytes: Uint8Array): boolean => {
  if (bytes.byteLength <= maxFields) return false
  let at = 0
  const varint = (): number => {
    let value = 0
    for (let shift = 0, byte = 0x80; byte >= 0x80 && shift < 70; shift += 7) {
      byte = bytes[at++] ?? 0
      value += (byte & 0x7f) * 2 ** shift
    }
    return value
  }
  const open = [{ message: root, end: bytes.byteLength }]
  for (let fields = 0; fields <= maxFields; fields++) {
    if (at >= bytes.byteLength) return false
    while (at >= open.at(-1)!.end) open.pop()
    const tag = varint()
    const wireType = tag % 8
    if (wireType === wireTypes.varint) varint()
    else if (wireType === wireTypes.fixed64) at += 8
    else if (wireType === wireTypes.fixed32) at += 4
    else if (wireType === wireTypes.delimited) {
      const length = varint()
      const field = open.at(-1)!.message.fields.find(({ number }) => number === Math.floor(tag / 8))
      if (field !== undefined && field.kind !== "map" && field.type.kind === "message")
        open.push({ message: field.type.message, end: at + length })
      else at += length
    }
  }
  return true
}

/** Keys and values are base64, which has none of these characters. */
export const isExcessiveJson = (text: string): boolean => {
  const beginning = /[{[,]/g
  for (let fields = 0; fields <= 2 * maxFields; fields++) if (!beginning.test(text)) return false
  return true
}
