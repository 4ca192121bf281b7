/**
 * A file in memory, with its visible bytes, its durable bytes, and the changes in between, which a power
 * failure can lose.
 */
import * as Bytes from "effect/Bytes"

/** Which unsynced bytes are on the disk after a power failure. */
export type UnsyncedBytes =
  /**
   * The first bytes in the order of their writes, rounded down to four: 0 loses all, Infinity keeps all.
   */
  | { readonly firstBytes: number }
  /** The bytes of the chosen sectors of 512 bytes. */
  | { readonly sectors: (sector: number) => boolean }

type Change =
  | { readonly position: number; readonly bytes: Uint8Array }
  /** The file was truncated to this length. */
  | { readonly cutAt: number }

export interface Inode {
  visible: Uint8Array
  durable: Uint8Array
  unsynced: Array<Change>
}

const sectorBytes = 512
const wordBytes = 4

/** A new file of zeros, not synced. */
export const make = (bytes: number): Inode => {
  const zeros = new Uint8Array(bytes)
  return {
    visible: zeros,
    durable: new Uint8Array(0),
    unsynced: [{ position: 0, bytes: zeros.slice() }]
  }
}

export const write = (inode: Inode, parts: ReadonlyArray<Uint8Array>, position: number): void => {
  const bytes = Bytes.concat(parts)
  inode.visible = put(inode.visible, bytes, position)
  inode.unsynced.push({ position, bytes })
}

export const cut = (inode: Inode, bytes: number): void => {
  inode.visible = inode.visible.slice(0, bytes)
  inode.unsynced.push({ cutAt: bytes })
}

/**
 * Makes all bytes durable. After a failed fsync, as in the kernel, readers see the unsynced bytes, but no
 * later fsync writes them.
 */
export const sync = (inode: Inode, hasFailed: boolean): void => {
  if (!hasFailed) keepFirst(inode, Infinity)
  inode.unsynced = []
}

/** Bytes that were written and are not durable. */
export const unsyncedBytes = ({ unsynced }: Inode): number =>
  unsynced.reduce((bytes, change) => bytes + ("cutAt" in change ? 0 : change.bytes.byteLength), 0)

/** A power failure. Returns the rest of `budget`. */
export const crash = (inode: Inode, kept: UnsyncedBytes, budget: number): number => {
  if ("sectors" in kept) keepSectors(inode, kept.sectors)
  const left = "sectors" in kept ? budget : keepFirst(inode, budget)
  inode.unsynced = []
  inode.visible = inode.durable.slice()
  return left
}

/** Keeps `budget` bytes of the unsynced writes, and returns the rest of it. */
const keepFirst = (inode: Inode, budget: number): number => {
  let left = budget
  for (const change of inode.unsynced) {
    if ("cutAt" in change) {
      if (left > 0) inode.durable = inode.durable.slice(0, change.cutAt)
      continue
    }
    const { byteLength } = change.bytes
    const kept = left >= byteLength ? byteLength : toWord(change.position + left) - change.position
    if (kept > 0) inode.durable = put(inode.durable, change.bytes.subarray(0, kept), change.position)
    left = kept < byteLength ? 0 : left - byteLength
  }
  return left
}

/** Writes are torn between words of four bytes. Disks write whole sectors, so this is stricter. */
const toWord = (position: number): number => Math.floor(position / wordBytes) * wordBytes

const keepSectors = (inode: Inode, isKept: (sector: number) => boolean): void => {
  for (const change of inode.unsynced) {
    if ("cutAt" in change) continue
    const { bytes, position } = change
    for (let at = 0; at < bytes.byteLength;) {
      const sector = Math.floor((position + at) / sectorBytes)
      const to = Math.min(bytes.byteLength, (sector + 1) * sectorBytes - position)
      if (isKept(sector)) inode.durable = put(inode.durable, bytes.subarray(at, to), position + at)
      at = to
    }
  }
}

/** Writes into `target`, or into a longer copy if it is too short. */
const put = (target: Uint8Array, bytes: Uint8Array, position: number): Uint8Array => {
  const end = position + bytes.byteLength
  const result = end <= target.byteLength ? target : new Uint8Array(end)
  if (result !== target) result.set(target)
  result.set(bytes, position)
  return result
}
