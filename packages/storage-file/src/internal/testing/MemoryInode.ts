/**
 * The contents of one file of `MemoryLogFileSystem`. Like a kernel with a page cache, it distinguishes the
 * bytes that readers see from those that are on the disk. An fsync copies the changes to the disk, and a
 * power failure loses some or all of those that were not fsynced.
 */
import * as Bytes from "effect/Bytes"

/** Which of the bytes that were not fsynced are on the disk after a power failure. */
export type UnsyncedBytes =
  /**
   * This many bytes survive, in the order in which they were written to a file: 0 loses all, and `Infinity`
   * keeps all. A write is cut at an offset that is a multiple of four. The files use up this budget one after
   * the other.
   */
  | { readonly firstBytes: number }
  /**
   * The writes to a sector of 512 bytes survive if this returns true for its number. Truncations are lost.
   */
  | { readonly sectors: (sector: number) => boolean }

type Change =
  | { readonly offset: number; readonly bytes: Uint8Array }
  /** The file was truncated to this length. */
  | { readonly truncatedTo: number }

export interface Inode {
  /** What a read returns. */
  visible: Uint8Array
  /** What is on the disk. */
  durable: Uint8Array
  /** The changes since the last fsync, in order. */
  unsynced: Array<Change>
}

const sectorBytes = 512
const wordBytes = 4

/** A new file of zeros. The zeros count as a write that has not been fsynced. */
export const make = (bytes: number): Inode => {
  const zeros = new Uint8Array(bytes)
  return {
    visible: zeros,
    durable: new Uint8Array(0),
    unsynced: [{ offset: 0, bytes: zeros.slice() }]
  }
}

export const write = (inode: Inode, parts: ReadonlyArray<Uint8Array>, offset: number): void => {
  const bytes = Bytes.concat(parts)
  inode.visible = put(inode.visible, bytes, offset)
  inode.unsynced.push({ offset, bytes })
}

export const truncate = (inode: Inode, bytes: number): void => {
  inode.visible = inode.visible.slice(0, bytes)
  inode.unsynced.push({ truncatedTo: bytes })
}

/**
 * Simulates an fsync, which makes the unsynced changes durable. One that fails forgets them instead, as a
 * kernel may: readers still see them, but no later fsync writes them to the disk.
 */
export const sync = (inode: Inode, hasFailed: boolean): void => {
  if (!hasFailed) keepFirst(inode, Infinity)
  inode.unsynced = []
}

/** How many bytes have been written since the last fsync. */
export const unsyncedBytes = ({ unsynced }: Inode): number =>
  unsynced.reduce((bytes, change) => bytes + ("truncatedTo" in change ? 0 : change.bytes.byteLength), 0)

/**
 * Simulates a power failure, after which readers see only what is on the disk. `budget` is what the earlier
 * files have left of `firstBytes`. Returns what this file leaves of it.
 */
export const crash = (inode: Inode, surviving: UnsyncedBytes, budget: number): number => {
  let remainingBudget = budget
  if ("sectors" in surviving) keepSectors(inode, surviving.sectors)
  else remainingBudget = keepFirst(inode, budget)
  inode.unsynced = []
  inode.visible = inode.durable.slice()
  return remainingBudget
}

/**
 * Applies the unsynced changes to the disk, in order, until `budget` bytes are written. Returns the unused
 * budget.
 */
const keepFirst = (inode: Inode, budget: number): number => {
  let remaining = budget
  for (const change of inode.unsynced) {
    if ("truncatedTo" in change) {
      if (remaining > 0) inode.durable = inode.durable.slice(0, change.truncatedTo)
      continue
    }
    const { bytes, offset } = change
    const isTorn = remaining < bytes.byteLength
    const keptBytes = isTorn ? roundDownToWord(offset + remaining) - offset : bytes.byteLength
    if (keptBytes > 0) inode.durable = put(inode.durable, bytes.subarray(0, keptBytes), offset)
    remaining = isTorn ? 0 : remaining - bytes.byteLength
  }
  return remaining
}

/**
 * A write can be torn between any two words of four bytes. Real disks write whole sectors, so this is a
 * harder test for the log.
 */
const roundDownToWord = (offset: number): number => Math.floor(offset / wordBytes) * wordBytes

/** Applies to the disk those pieces of the unsynced writes that lie in the chosen sectors. */
const keepSectors = (inode: Inode, isKept: (sector: number) => boolean): void => {
  for (const change of inode.unsynced) {
    if ("truncatedTo" in change) continue
    const { bytes, offset } = change
    let at = 0
    while (at < bytes.byteLength) {
      const sector = Math.floor((offset + at) / sectorBytes)
      const pieceEnd = Math.min(bytes.byteLength, (sector + 1) * sectorBytes - offset)
      if (isKept(sector)) inode.durable = put(inode.durable, bytes.subarray(at, pieceEnd), offset + at)
      at = pieceEnd
    }
  }
}

/**
 * Writes into `target` and returns it. If `target` is too short, writes into a longer copy and returns that.
 */
const put = (target: Uint8Array, bytes: Uint8Array, offset: number): Uint8Array => {
  const end = offset + bytes.byteLength
  const result = end <= target.byteLength ? target : new Uint8Array(end)
  if (result !== target) result.set(target)
  result.set(bytes, offset)
  return result
}
