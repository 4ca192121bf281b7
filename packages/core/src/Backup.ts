/**
 * Writes and reads backups as streams, with bounded memory.
 *
 * A backup is a snapshot with a header that describes its origin. {@link encode} creates its bytes.
 * {@link open} reads them, and emits only verified contents. A backup may be damaged or cut off at any point,
 * so you know that it is complete only when the stream of its contents has ended without an error.
 * {@link load} also checks that a node could start from it.
 *
 * @since 0.1.0
 */
export { type Backup, encode, open } from "./internal/machines/backup/BackupFormat.ts"
export { BackupError } from "./internal/machines/backup/BackupErrors.ts"
export { BackupHeader } from "./internal/machines/backup/BackupHeader.ts"
export { load } from "./internal/machines/backup/BackupCheck.ts"
