/**
 * The _disk reserve_: free space that is kept for the log and the state.
 *
 * A failed write to the log stops the node, so the disk must not be full even for a moment. Work that the
 * node can do without therefore fails before it uses up this space. Examples are the temporary files with
 * which a query sorts, a copy of the database, and an archive in a directory.
 */
export const diskReserveBytes = 64 * 1024 * 1024

export interface DiskSpace {
  /**
   * Some network file systems report a size of zero. Their free space is `Infinity`, because they would
   * otherwise always appear to be full.
   */
  readonly freeBytes: number
  readonly capacityBytes: number
  /**
   * The number of free blocks (`bavail`) below which less than `bytes` are free. A worker thread can't import
   * this module, so it gets its limit in blocks.
   */
  readonly toFloorBlocks: (bytes: number) => number
}

/**
 * Interprets the result of `statfs`. Its counts are in units of `frsize`. `bsize` is only the preferred size
 * of a transfer, which is 256 times as large on virtiofs, as in Docker Desktop.
 */
export const toDiskSpace = (stats: {
  readonly bavail: number
  readonly blocks: number
  readonly frsize: number
}): DiskSpace => {
  const { bavail, blocks, frsize } = stats
  if (blocks === 0) return { freeBytes: Infinity, capacityBytes: 0, toFloorBlocks: () => 0 }
  return {
    freeBytes: bavail * frsize,
    capacityBytes: blocks * frsize,
    toFloorBlocks: (bytes) => bytes / frsize
  }
}
