/**
 * The checksums of frames between nodes that don't use TLS. TCP's own checksum is weak, and a proxy computes
 * it again, so a bit that flips on the way would be stored by every node.
 *
 * The body of a checked frame begins with the CRC-32 of the rest of the body, with the frame's type as the
 * initial value. The header's reserved bytes hold a check of the length, because a reader would otherwise
 * wait for bytes that never come. A frame without a body is the same as on any other connection.
 */
import * as Zlib from "node:zlib"
import { frameHeaderBytes, FrameWriter } from "./FrameWriter.ts"

const bytes = 4

export const ofLength = (bodyBytes: number): number => (bodyBytes ^ (bodyBytes >>> 16)) & 0xffff

export const ofContent = (type: number, content: Uint8Array): number => Zlib.crc32(content, type)

/** Begins a checked frame. Write its content next, and then call {@link end}. */
export const begin = (writer: FrameWriter, type: number, contentBytes: number): void => {
  writer.begin(type, bytes + contentBytes, ofLength(bytes + contentBytes))
  writer.uint32(0)
}

export const end = (writer: FrameWriter, type: number, contentBytes: number): void => {
  const body = writer.last(bytes + contentBytes)
  body.writeUInt32LE(ofContent(type, body.subarray(bytes)))
}

/** The checked form of a whole frame of this type. */
export const addTo = (type: number, frame: Uint8Array): Uint8Array => {
  const content = frame.subarray(frameHeaderBytes)
  const writer = new FrameWriter(0)
  begin(writer, type, content.byteLength)
  writer.raw(content)
  end(writer, type, content.byteLength)
  return writer.take()
}
