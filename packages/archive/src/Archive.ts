/**
 * Point-in-time recovery from backups and log segments outside the cluster.
 *
 * `make` creates the archive that you give to each node. `summarize` and `list` tell which times it can
 * restore, `log` shows the entries around a time, and `export` computes a backup of the state at that time.
 *
 * @since 0.1.0
 */
export type { Settings } from "./internal/archiver/Archiver.ts"
export { type Archive, make, type Options } from "./internal/archiver/Layer.ts"
export { ArchiveError } from "./internal/reading/ArchiveError.ts"
export { exportBackup as export, type Exported, type ExportOptions } from "./internal/reading/Export.ts"
export { log, type LogLine } from "./internal/reading/Log.ts"
export { type HistoryInfo, type HistorySummary, list, summarize } from "./internal/reading/Histories.ts"
export type { ReadOptions } from "./internal/reading/Reader.ts"
