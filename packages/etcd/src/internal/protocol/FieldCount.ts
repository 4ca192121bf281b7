/**
 * Counts the fields of a request before it is decoded, so that a request with too many can be refused.
 * `GrpcCall` uses this for protobuf, and `GatewayCall` for JSON.
 *
 * A limit on the size is not enough. Decoding takes some microseconds for each field, and a field can be as
 * small as two bytes. So a request of 2 MiB could have a million fields, and block the node's event loop for
 * seconds. Counting is much cheaper, and stops at the limit.
 */
import type { MessageDescriptor } from "effect/protobuf/ProtobufDescriptor"

/**
 * The most fields in a request, including those of nested messages. A transaction with the most operations
 * that the key-value store allows has fewer.
 */
const maxFields = 16_384

/**
 * In protobuf, each field begins with a _tag_: the field's number times 8, plus its wire type. The wire type
 * says how to find the end of the value. A `delimited` value begins with its length, and is a string, bytes,
 * a packed list or a nested message. A _group_ is an obsolete form of a nested message, without a length.
 */
const wireTypes = { varint: 0, fixed64: 1, delimited: 2, startGroup: 3, fixed32: 5 }

/**
 * Whether `bytes`, a message of the type `root`, has more than `maxFields` fields. This does not validate the
 * message: malformed bytes are counted as well as possible, and left for the decoder to reject. A large
 * message with a group always counts as excessive.
 */
export const isExcessiveProtobuf = (root: MessageDescriptor, bytes: Uint8Array): boolean => {
  // A message cannot have more fields than bytes, so most requests need no counting.
  if (bytes.byteLength <= maxFields) return false

  /** The index of the next byte to read. */
  let offset = 0
  /**
   * Reads an integer of up to ten bytes. Each has seven bits of the value, and a high bit that says whether
   * more follow.
   */
  const readVarint = (): number => {
    let value = 0
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = bytes[offset] ?? 0
      offset += 1
      value += (byte & 0x7f) * 2 ** shift
      if (byte < 0x80) break
    }
    return value
  }

  /**
   * The messages that contain `offset`, from the outermost to the innermost, each with the offset of its end.
   */
  const enclosing = [{ message: root, end: bytes.byteLength }]
  for (let fields = 0; fields <= maxFields; fields++) {
    if (offset >= bytes.byteLength) return false
    while (offset >= enclosing.at(-1)!.end) enclosing.pop()
    const tag = readVarint()
    switch (tag % 8) {
      case wireTypes.varint:
        readVarint()
        break
      case wireTypes.fixed64:
        offset += 8
        break
      case wireTypes.startGroup:
        // No message of etcd has a group, so the decoder would skip it. This loop would take the group's
        // fields for those of the enclosing message, and a false length among them could hide all that
        // follows.
        return true
      case wireTypes.fixed32:
        offset += 4
        break
      case wireTypes.delimited: {
        // Enter a nested message, to count its fields too, and skip any other value. Only the descriptor can
        // tell which of the two this is.
        const length = readVarint()
        const fieldNumber = Math.floor(tag / 8)
        const field = enclosing.at(-1)!.message.fields.find(({ number }) => number === fieldNumber)
        if (field !== undefined && field.kind !== "map" && field.type.kind === "message")
          enclosing.push({ message: field.type.message, end: offset + length })
        else offset += length
        break
      }
    }
  }
  return true
}

/**
 * Whether a request in JSON has too many fields. It estimates their number without parsing, by counting the
 * characters that can precede a field or the item of a list: `{`, `[` and `,`. The store's keys and values
 * don't add to the count, because they are in base64, which has none of these.
 *
 * The limit is twice that for protobuf, because JSON can need more than one such character for a field. For
 * example, a list of one message counts once for its name, and once more for its item.
 */
export const isExcessiveJson = (text: string): boolean => {
  // With the flag `g`, each `test` continues after the previous match.
  const separator = /[{[,]/g
  for (let count = 0; count <= 2 * maxFields; count++) if (!separator.test(text)) return false
  return true
}
