/**
 * The checksum that the store uses in its files, which is zlib's CRC-32. In JavaScript, the more usual
 * CRC-32C is much slower.
 */
import { crc32 } from "node:zlib"

/** The checksum of `bytes`. For data in several pieces, pass the checksum so far as `previous`. */
export const checksum = (bytes: Uint8Array, previous = 0): number => crc32(bytes, previous)
