/**
 * Reads a backup before it becomes the only one in the archive, for the retention task of the `Uploader`.
 *
 * A cluster without writes takes no backups, so after the retention, all but its newest one expire. If that
 * one is damaged, the deletion would leave nothing to restore. The leader therefore reads it first, and
 * replaces it if it is damaged. Until then, an export starts from an older backup.
 *
 * Other backups are not read, because that would double the archive's traffic.
 */
import * as Backup from "@effect-raft/core/Backup"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import type * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { BackupObject } from "../Catalog.ts"
import { BadObject } from "../reading/ArchiveError.ts"
import type { Problems } from "./Problems.ts"
import type { Requests } from "./Requests.ts"
import type { UploadProgress } from "./UploadProgress.ts"

interface Parts {
  readonly problems: Problems
  readonly progress: UploadProgress
  readonly requests: Requests
  /** Wakes the task that uploads a backup if `progress` says that one is due. */
  readonly mayNeedBackup: Latch.Latch
}

/**
 * The pause before a replacement that is damaged too is replaced in turn. It doubles each time. It is long,
 * because the object store probably damages every backup, and each attempt transfers a whole one twice.
 */
const backoff = { firstMillis: 3_600_000, maxMillis: 86_400_000 }
const maxDeleteBackoffMillis = 60_000
/** How often we look whether the replacement has been uploaded. */
const pollMillis = 1_000

/**
 * Reads `backup`. If it is damaged, this returns only once a replacement has been uploaded and read, and the
 * node's status reports the damage until then. Fails if a download fails.
 */
export const checkOrReplace = Effect.fnUntraced(function* (parts: Parts, backup: BackupObject) {
  const damaged = yield* findDamage(parts, backup)
  if (damaged === undefined) return "Intact" as const
  yield* Effect.logWarning(
    `The archived backup ${damaged.key} is damaged, so a new one replaces it: ${damaged.detail}`
  )
  yield* parts.problems.reportDamageDuring(replaceUntilIntact(parts, damaged))
  return "Replaced" as const
})

const replaceUntilIntact = Effect.fnUntraced(function* (parts: Parts, first: BadObject) {
  let damaged = yield* findDamage(parts, yield* replace(parts, first))
  for (let attempt = 0; damaged !== undefined; attempt++) {
    const pauseMillis = Math.min(backoff.maxMillis, backoff.firstMillis * 2 ** attempt)
    yield* Effect.logWarning(
      `The new backup ${damaged.key} is damaged too: ${damaged.detail}. Check the archive's disk or bucket, and any proxy in front of it. ` +
        `The leader tries again in ${pauseMillis / 60_000} minutes. To end that wait, run \`effect-raft transfer\` or restart it`
    )
    yield* Effect.sleep(pauseMillis)
    damaged = yield* findDamage(parts, yield* replace(parts, damaged))
  }
  yield* Effect.logInfo("The archive has an intact backup again")
})

/**
 * Deletes a damaged backup, and returns the one that the backup task uploads in its place.
 *
 * The deletion comes first, because the new backup has the same key if the log has not grown, and an object
 * is never overwritten. If this leader fails in between, the next one finds only older backups, and so takes
 * a new one.
 */
const replace = Effect.fnUntraced(function* (
  { mayNeedBackup, problems, progress, requests }: Parts,
  { key }: BadObject
) {
  yield* problems.retry("delete a damaged backup", requests.delete(key), maxDeleteBackoffMillis)
  progress.removeBackup(key)
  yield* mayNeedBackup.open
  while (progress.newestBackup() === undefined) yield* Effect.sleep(pollMillis)
  return progress.newestBackup()!
})

/**
 * Downloads a whole backup, which checks its digests, and returns what is wrong with it, if anything. An
 * unknown format version counts as damage too, because a flipped bit can cause one.
 */
const findDamage = ({ requests }: Parts, { key }: BackupObject) =>
  Backup.open(requests.get(key)).pipe(
    Effect.flatMap(({ contents }) => Stream.runDrain(contents)),
    Effect.scoped,
    Effect.provide(layerDigest),
    Effect.as(undefined),
    Effect.catchTag("BackupError", ({ message }) => Effect.succeed(new BadObject({ key, detail: message })))
  )

/**
 * WebCrypto, unless the context has a `Digest`. A simulation provides one, because it cannot wait for
 * promises.
 */
const layerDigest = Layer.unwrap(
  Effect.map(
    Effect.serviceOption(Digest.Digest),
    Option.match({
      onNone: () => Digest.layerWebCrypto,
      onSome: (service) => Layer.succeed(Digest.Digest, service)
    })
  )
)
