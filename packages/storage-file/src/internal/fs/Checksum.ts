/**
 * The checksum that the store uses in its files, which is zlib's CRC-32. In JavaScript, the more usual
 * CRC-32C is over three times slower (see docs/decisions/log-on-disk.md).
 */
import { crc32 } from "node:zlib"

/** The checksum of `bytes`. For data in several pieces, pass the checksum so far as `previous`. */
export const checksum = (bytes: Uint8Array, previous = 0): number => crc32(bytes, previous)
