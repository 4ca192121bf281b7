/**
 * The free space that only the log and the state may take. A failed write of the log stops the node, so whatever a node can do
 * without, such as a query's sort, a copy or an archive, fails before it fills the disk even for a moment.
 */
export const diskReserveBytes = 64 * 1024 * 1024

/** Takes the result of `statfs`. Some network file systems report no size at all. */
export const freeBytesOf = (stats: {
  readonly bavail: number
  readonly blocks: number
  readonly bsize: number
}): number => (stats.blocks === 0 ? Infinity : stats.bavail * stats.bsize)
