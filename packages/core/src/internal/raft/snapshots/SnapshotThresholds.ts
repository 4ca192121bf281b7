/**
 * How large the log may grow, and how long its entries may take to apply, before `Snapshotter` takes the next
 * snapshot. The limits grow with the state, because each snapshot writes all of it.
 *
 * For example, with `snapshotAtLeastBytes` at 4 MiB and a high `snapshotEveryBytes`:
 *
 * | state   | log of a busy node | log of an idle node |
 * | ------- | ------------------ | ------------------- |
 * | 100 KiB | 4 MiB              | 4 MiB               |
 * | 2 MiB   | 12 MiB             | 4 MiB               |
 * | 10 MiB  | 32 MiB             | 5 MiB               |
 * | 100 MiB | 200 MiB            | 50 MiB              |
 */
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"

/** How many bytes of entries since the last snapshot make the next one due, for a state of `stateBytes`. */
export type Threshold = (config: ResolvedConfig, stateBytes: number) => number

/**
 * The usual threshold. Frequent snapshots mean more disk writes; a long log means more memory and a slower
 * startup.
 *
 * The log may grow to six times the state's size, so that snapshots add only a sixth to the bytes written.
 * That would take too much memory for a large state, so this allowance ends at eight times
 * `snapshotAtLeastBytes`. The log may always grow to twice the state's size, at which snapshots add half. The
 * two settings bound the result.
 */
export const bytesUntilDue: Threshold = ({ snapshotAtLeastBytes, snapshotEveryBytes }, stateBytes) => {
  const forSmallState = Math.min(6 * stateBytes, 8 * snapshotAtLeastBytes)
  const forLargeState = 2 * stateBytes
  return Math.min(snapshotEveryBytes, Math.max(snapshotAtLeastBytes, forSmallState, forLargeState))
}

/**
 * The threshold for an idle node: half the state's size, within the same bounds. So an idle node writes at
 * most twice as many bytes for a snapshot as its clients wrote, unless `snapshotEveryBytes` demands more.
 */
export const bytesUntilDueWhenIdle: Threshold = (config, stateBytes) =>
  Math.min(bytesUntilDue(config, stateBytes), Math.max(config.snapshotAtLeastBytes, stateBytes / 2))

/**
 * The time spent applying entries after which a snapshot is due, however short the log is. A node that starts
 * applies every entry since its snapshot again. With a cron that scans the state every second, that could
 * otherwise take an hour. The limit is ten seconds, and one more for each megabyte of the snapshot, so that
 * the snapshots cost much less than the handlers.
 */
export const applyMillisUntilDue = (snapshotBytes: number): number => 10_000 + snapshotBytes / 1000
