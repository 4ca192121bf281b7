/**
 * The _disk reserve_: free space that is kept for the log and the state.
 *
 * A failed write to the log stops the node, so the disk must not be full even for a moment. Work that the
 * node can do without therefore fails before it uses up this space. Examples are the temporary files with
 * which a query sorts, a copy of the database, and an archive in a directory.
 */
export const diskReserveBytes = 64 * 1024 * 1024

/**
 * The free space of a file system, from the result of `statfs`. Some network file systems report a size of
 * zero blocks. Their space counts as unlimited, because they would otherwise always appear to be full.
 */
export const freeBytesOf = (stats: {
  readonly bavail: number
  readonly blocks: number
  readonly bsize: number
}): number => (stats.blocks === 0 ? Infinity : stats.bavail * stats.bsize)
