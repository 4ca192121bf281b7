/**
 * The checksum of all files: the CRC-32 of zlib. docs/decisions/log-on-disk.md says why it is not CRC-32C.
 */
import { crc32 } from "node:zlib"

/** The checksum of `bytes`, or of all that `previous` covers followed by `bytes`. */
export const checksum = (bytes: Uint8Array, previous = 0): number => crc32(bytes, previous)
