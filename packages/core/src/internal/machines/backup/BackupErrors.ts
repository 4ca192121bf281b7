/**
 * The reasons why a backup cannot be read (see `BackupFormat`) or loaded (see `BackupCheck`). Each reaches
 * the caller inside a {@link BackupError}.
 */
import * as Schema from "effect/Schema"

/** The first bytes are not those of a backup. */
export class NotABackup extends Schema.TaggedError<NotABackup>()("NotABackup", {}) {
  override get message() {
    return "this is not an effect-raft backup"
  }
}

/** A newer binary has written the backup. */
export class NewerBackup extends Schema.TaggedError<NewerBackup>()("NewerBackup", {
  found: Schema.Natural,
  supported: Schema.Natural
}) {
  override get message() {
    return `it has format version ${this.found}, but this binary supports only versions up to ${this.supported}. Use a newer binary`
  }
}

/** The backup is incomplete: only a part was copied, or the node that sent it stopped. */
export class CutOff extends Schema.TaggedError<CutOff>()("CutOff", { atByte: Schema.Natural }) {
  override get message() {
    return `it is incomplete: it ends at byte ${this.atByte}. Use another backup`
  }
}

/** The bytes have changed since they were written. */
export class Damaged extends Schema.TaggedError<Damaged>()("Damaged", {
  /** The beginning of the damaged part. */
  atByte: Schema.Natural,
  detail: Schema.String
}) {
  override get message() {
    return `it is damaged in the part that begins at byte ${this.atByte}: ${this.detail}. Use another backup`
  }
}

/** The bytes are as they were written, but no node could start from them. */
export class Unloadable extends Schema.TaggedError<Unloadable>()("Unloadable", { detail: Schema.String }) {
  override get message() {
    return `its checksums are correct, but no node could load it: ${this.detail}. Use another backup`
  }
}

/**
 * Why a backup cannot be read.
 *
 * @since 0.1.0
 * @category errors
 */
export class BackupError extends Schema.TaggedError<BackupError>()("BackupError", {
  reason: Schema.Union([NotABackup, NewerBackup, CutOff, Damaged, Unloadable])
}) {
  override get message() {
    return this.reason.message
  }
}
