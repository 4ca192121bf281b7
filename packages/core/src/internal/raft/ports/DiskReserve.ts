/**
 * Free space reserved for the log and the state. A failed log write stops the node, so anything nonessential,
 * such as a query's sort, a copy or an archive, fails before it can fill the disk even briefly.
 */
export const diskReserveBytes = 64 * 1024 * 1024

/** Takes the result of `statfs`. Some network file systems report no size at all. */
export const freeBytesOf = (stats: {
  readonly bavail: number
  readonly blocks: number
  readonly bsize: number
}): number => (stats.blocks === 0 ? Infinity : stats.bavail * stats.bsize)
