/**
 * The checksums of frames between nodes that don't use TLS. TCP's own checksum is weak, and a proxy computes
 * it anew, so a bit that flips on the way could end up in the logs of other nodes. The two nodes agree on
 * checksums in their handshake. `FrameReader` verifies them, and a mismatch ends the connection.
 *
 * A _checked_ frame differs from an ordinary one (`FrameWriter.ts`) in two places:
 *
 * - Its body begins with a CRC-32 of the rest of the body, which is called the _content_.
 * - The reserved bytes of its header hold a checksum of the body's length. The CRC can only be verified when
 *   the whole body has arrived, so after a damaged length the reader might wait for bytes that never come.
 *
 * A frame without a body has no CRC, and the checksum of its length is 0. So it is the same on all
 * connections.
 */
import * as Zlib from "node:zlib"
import { frameHeaderBytes, FrameWriter } from "./FrameWriter.ts"

const crcBytes = 4

/**
 * Folds the 32 bits of a length into the header's 16 reserved bits. Any single flipped bit changes the
 * result.
 */
export const ofLength = (bodyBytes: number): number => (bodyBytes ^ (bodyBytes >>> 16)) & 0xffff

/** The frame's type is the initial value of the CRC, so that a damaged type is detected too. */
export const ofContent = (type: number, content: Uint8Array): number => Zlib.crc32(content, type)

/** Begins a checked frame. Write its content next, and then call {@link end}. */
export const begin = (writer: FrameWriter, type: number, contentBytes: number): void => {
  const bodyBytes = crcBytes + contentBytes
  writer.begin(type, bodyBytes, ofLength(bodyBytes))
  // A placeholder for the CRC.
  writer.uint32(0)
}

/** Fills in the CRC of the frame whose content has just been written. */
export const end = (writer: FrameWriter, type: number, contentBytes: number): void => {
  const body = writer.last(crcBytes + contentBytes)
  body.writeUInt32LE(ofContent(type, body.subarray(crcBytes)))
}

/** Returns a checked copy of `frame`, which is an ordinary frame of this type, including its header. */
export const addTo = (type: number, frame: Uint8Array): Uint8Array => {
  const content = frame.subarray(frameHeaderBytes)
  const writer = new FrameWriter(0)
  begin(writer, type, content.byteLength)
  writer.raw(content)
  end(writer, type, content.byteLength)
  return writer.take()
}
