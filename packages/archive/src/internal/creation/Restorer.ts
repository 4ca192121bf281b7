/**
 * Restores a history on the lowest bootstrap member, as the only voter of a new cluster whose learners are
 * the other members.
 *
 * The slow part runs inside the guard, so the empty node answers its probes meanwhile. It writes a complete
 * store into a hidden folder of the node's directory, which a store ignores:
 *
 * 1. `stage` writes `.restoring/HISTORY@INDEX`, with the index at which the history ends, and renames the folder
 *    to `.restored`. A node that dies earlier begins again.
 * 2. The node is closed. From here on, every start does the remaining steps, whatever its settings are.
 * 3. `finish` moves the store into place, and writes the marker that spends the setting.
 * 4. Only then does the node start on that store. So no write is acknowledged before the setting is spent.
 * 5. `.restored` is removed when the others are voters. Until then the node is not ready.
 */
import { ErrorText, Monotonic } from "@effect-raft/core/unstable"
import { Directories } from "@effect-raft/storage-file/unstable"
import * as Fs from "node:fs/promises"
import { join } from "node:path"
import * as Backup from "@effect-raft/core/Backup"
import * as Membership from "@effect-raft/core/Membership"
import { IoFailed, StorageError, type StoreOwner } from "@effect-raft/core/RaftStorage"
import * as FileAdmin from "@effect-raft/storage-file/FileAdmin"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Digest from "effect/crypto/Digest"
import * as Problems from "../archiver/Problems.ts"
import * as Requests from "../archiver/Requests.ts"
import * as Catalog from "../Catalog.ts"
import * as Keys from "../Keys.ts"
import { exportBackup, type ExportOptions } from "../reading/Export.ts"
import * as Reader from "../reading/Reader.ts"
import type { Service } from "../stores/Service.ts"
import type * as RestoreSetting from "./RestoreSetting.ts"

/** What a restore must know about its node. */
export interface Place {
  readonly nodeId: string
  readonly members?: Readonly<Record<string, string>> | undefined
  readonly directory: string
  readonly machines: ReadonlyArray<{ readonly key: string }>
}

const maxMarkerBackoffMillis = 10_000
const progressMillis = 5_000

/** If each member restored for itself, each would have a different cluster. */
export const isRestorer = ({ members = {}, nodeId }: Place): boolean =>
  Object.keys(members).toSorted()[0] === nodeId

const attempt = <A>(operation: string, location: string, call: () => Promise<A>) =>
  Effect.tryPromise({
    try: call,
    catch: (cause) =>
      new StorageError({ reason: new IoFailed({ operation, location, detail: ErrorText.messageOf(cause) }) })
  }).pipe(Effect.uninterruptible)

const remove = (path: string) => attempt("remove", path, () => Fs.rm(path, { recursive: true, force: true }))

const list = (path: string) => attempt("list", path, () => Fs.readdir(path))

/** A new, empty folder until the Scope closes. An earlier process may have left one. */
const makeScratch = (path: string) =>
  Effect.acquireRelease(Effect.as(Effect.andThen(remove(path), Directories.makeDirectory(path)), path), () =>
    Effect.catch(remove(path), ({ message }) => Effect.logWarning(message))
  )

/** Logs each step of an export when it begins, and then every few seconds. */
const makeProgressLog = (history: string): ExportOptions["onProgress"] => {
  let last = { label: "", millis: 0 }
  return Effect.fnUntraced(function* ({ doneBytes, label, totalBytes }) {
    const millis = yield* Monotonic.currentMillis
    if (label === last.label && millis - last.millis < progressMillis) return
    last = { label, millis }
    yield* Effect.logInfo(`Restoring ${history}: ${label}, ${Math.floor((100 * doneBytes) / totalBytes)} %`)
  })
}

const describeCheck = (
  lastIndex: number,
  replayedEntries: number,
  checkedIndex: number | undefined
): string =>
  checkedIndex === undefined
    ? `The replay after the backup at index ${lastIndex - replayedEntries} was not checked, because the archive has no digest for it`
    : `The replay was checked against the old cluster's digests up to index ${checkedIndex} of ${lastIndex}`

export const make = (store: Service, place: Place) => {
  const { directory, machines, members = {}, nodeId } = place
  const restored = join(directory, ".restored")

  /** `lastIndex` is where the guard has seen the history end. */
  const stage = Effect.fnUntraced(
    function* ({ at, history }: RestoreSetting.RestoreSetting, owner: StoreOwner, lastIndex: number) {
      const replay = yield* makeScratch(join(directory, ".replay"))
      const restoring = yield* makeScratch(join(directory, ".restoring"))
      const onProgress = makeProgressLog(history)
      const { bytes, checkedIndex, replayedEntries } = yield* exportBackup(store, {
        at,
        history,
        machines,
        directory: replay,
        onProgress
      })
      const { contents, header } = yield* Backup.open(bytes)
      // The group "b_c" of the cluster "a" has the same prefix as the group "c" of "a_b".
      if (header.clusterName !== owner.clusterName)
        return yield* Reader.invalid(`${history} is a history of the cluster ${header.clusterName}`)
      if (at === "latest" && history === Keys.withoutBranch(history) && header.snapshot.lastIndex < lastIndex)
        return yield* Reader.invalid(
          `A listing of ${history} was incomplete: it ended before index ${lastIndex}`
        )
      yield* Effect.logInfo(`Restoring ${history} from the archive, up to index ${header.snapshot.lastIndex}`)
      if (replayedEntries > 0)
        yield* Effect.logInfo(describeCheck(header.snapshot.lastIndex, replayedEntries, checkedIndex))
      const { voters } = Membership.ofVoters(members)
      const membership: Membership.Membership = {
        _tag: "Simple",
        voters: voters.filter(({ id }) => id === nodeId),
        learners: voters.filter(({ id }) => id !== nodeId).map((each) => ({ ...each, autoPromote: true }))
      }
      yield* FileAdmin.restore({
        directory: join(restoring, `${history}@${lastIndex}`),
        owner,
        meta: { ...header.snapshot, membership },
        contents,
        continueAfter: Math.ceil((yield* Clock.currentTimeMillis) / 1000)
      }).pipe(
        Effect.catchTag(["ContinueAfterInvalid", "DirectoryNotEmpty", "InvalidOptions"], ({ message }) =>
          Reader.invalid(message)
        )
      )
      // The replay may have taken much longer than the guard has watched the history.
      const outlines = yield* Reader.readOutlines(store, `${Keys.withoutBranch(history)}/`)
      if (Catalog.findLastIndex(yield* Reader.readEnds(store, outlines, history), history) !== lastIndex)
        return yield* Reader.invalid(`${history} grew during the restore`)
      if (outlines.some(({ isSpent }) => isSpent))
        return yield* Reader.invalid(`Another cluster has restored ${history} in the meantime`)
      yield* remove(restored)
      yield* attempt("rename", restoring, () => Fs.rename(restoring, restored))
      yield* Directories.syncDirectory(directory)
    },
    Effect.scoped,
    Effect.provide(Digest.layerWebCrypto)
  )

  /** Returns whether the directory has a restore whose other members may not be voters yet. */
  const finish = Effect.gen(function* () {
    // If the directory cannot be read, the node's store says so.
    const names = yield* Effect.orElseSucceed(list(directory), (): Array<string> => [])
    const [folder] = names.includes(".restored") ? yield* list(restored) : []
    if (folder === undefined) return false
    if (yield* Directories.install(directory, join(restored, folder))) {
      const [history, lastIndex] = folder.split("@") as [string, string]
      const key = Keys.toContinuedKey(history)
      const mark = Requests.make(store).putAndList(key, new TextEncoder().encode(lastIndex), key)
      yield* Problems.make().retry("record the restore", mark, maxMarkerBackoffMillis)
      yield* Effect.logInfo(
        `Restored ${history}. This node will be ready once the other members have become voters`
      )
    }
    return true
  })

  return { stage, finish, forget: remove(restored) }
}
