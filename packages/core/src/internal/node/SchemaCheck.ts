/**
 * Refuses, at startup, a state machine whose Schemas were changed without a new version. It would fail on old entries,
 * or compute other digests than its peers. The store's identity has the signatures with which the node last ran.
 */
import { IncompatibleSchema } from "../../RaftError.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as Signature from "../model/Signature.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import { isUsed, type RecoveredState } from "../ports/RaftStorage.ts"

/**
 * A version that the stored data has not reached may still change, for example after a rollback. The signature of a state on
 * disk is its migration, which may change until the files have that version: if it fails in the log, only a corrected one
 * gets the nodes past that entry.
 */
export const check = (
  recovered: RecoveredState,
  signatures: ReadonlyArray<Signature.Signature>,
  versionOnDisk = Infinity
): IncompatibleSchema | undefined => {
  const { identity, snapshot } = recovered
  if (snapshot === undefined && !isUsed(recovered)) return undefined
  for (const [version, signature] of signatures.entries()) {
    const stored = identity?.signatures?.[version] ?? signature
    const ignored = version > versionOnDisk ? { state: "" } : {}
    const found = Signature.difference({ ...stored, ...ignored }, { ...signature, ...ignored })
    if (found === undefined || version > highestVersionIn(recovered)) continue
    const { after, before, path } = found
    const detail =
      before === undefined
        ? `${path} was added`
        : after === undefined
          ? `${path} was removed`
          : `${path} was ${before}, and is now ${after}`
    return new IncompatibleSchema({ version, detail })
  }
  // A store that was restored from a backup has only the snapshot.
  const version = snapshot?.machineVersion ?? 0
  const signature = signatures[version]
  return signature !== undefined &&
    snapshot?.signatureHash !== undefined &&
    snapshot.signatureHash !== Signature.hashOf(signature)
    ? new IncompatibleSchema({ version, detail: "the snapshot or backup was written with other ones" })
    : undefined
}

/** The signatures to store, or `undefined` if they are stored. Those of versions that this binary lacks are kept. */
export const toStore = (
  stored: ReadonlyArray<Signature.Signature> = [],
  signatures: ReadonlyArray<Signature.Signature>
) =>
  signatures.every(
    (signature, version) => Signature.difference(stored[version] ?? {}, signature) === undefined
  )
    ? undefined
    : [...signatures, ...stored.slice(signatures.length)]

const highestVersionIn = ({ blocks, snapshot }: RecoveredState): number => {
  let version = snapshot?.machineVersion ?? 0
  for (const block of blocks)
    for (const { kind, payload } of LogEntry.entries(block))
      if (kind === "Upgrade") version = Math.max(version, UpgradeEntry.fromPayload(payload))
  return version
}
