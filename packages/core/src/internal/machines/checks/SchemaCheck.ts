/**
 * Checks at startup that the stored data belongs to the node's state machines. A machine whose Schemas were
 * changed without a new version would fail on old entries, or compute different digests than its peers. A
 * machine that is missing would be left out of the next snapshot. The store's identity has the signatures
 * with which the node last ran.
 */
import { InvalidOptions } from "../../../RaftConfig.ts"
import { IncompatibleSchema } from "../../../RaftError.ts"
import type { RecoveredState, StoredIdentity } from "../model/Store.ts"
import { hasJoined } from "../../raft/model/ClusterIdentity.ts"
import * as LogEntry from "../../raft/model/LogEntry.ts"
import type { MachineId } from "../../raft/model/MachineId.ts"
import { machineIdOf } from "../model/StateDigest.ts"
import * as Signature from "../model/Signature.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import { findWriter } from "../../raft/ports/RaftStorage.ts"
import { toDeletedVersionError } from "../definition/Versions.ts"
import type { Machine } from "../definition/Machine.ts"
import { Kind } from "../model/EntryKinds.ts"

export const hasData = (recovered: RecoveredState): boolean => findWriter(recovered) !== undefined

export const hasEntry = (recovered: RecoveredState, { index, term }: LogEntry.EntryId): boolean => {
  const block = recovered.blocks.find((each) => each.firstIndex <= index && index <= LogEntry.lastIndex(each))
  return block !== undefined && LogEntry.termAt(block, index) === term
}

/** Returns an error if the store has data of a machine that `machines` lacks, or of the `Raft` service. */
export const checkNames = (
  recovered: RecoveredState,
  machines: ReadonlyArray<Machine>
): InvalidOptions | undefined => {
  if (findWriter(recovered) === "RaftService") {
    const detail =
      "it has the log of a service on Raft.layer or OnDiskRaft.layer, which no state machine can read. " +
      "The data is intact. Use a different directory, or start that service on it"
    return new InvalidOptions({ option: "directory", detail })
  }
  const missing = Array.from(storedVersions(recovered).keys()).filter(
    (id) => !machines.some((machine) => machine.id === id)
  )
  return missing.length === 0
    ? undefined
    : new InvalidOptions({ option: "directory", detail: describeMissing(recovered, missing, machines) })
}

/** Returns an error if the stored data needs a version that was deleted, or whose Schemas have changed. */
export const check = (
  recovered: RecoveredState,
  machines: ReadonlyArray<Machine>
): IncompatibleSchema | undefined => {
  const stored = storedVersions(recovered)
  for (const machine of machines) {
    const version = stored.get(machine.id)
    const oldest = findOldestVersion(recovered, machine) ?? Infinity
    if (oldest < machine.firstVersion) return toDeletedVersionError(machine, oldest)
    if (version === undefined) continue
    const found = checkSchemas(recovered, machine, version)
    if (found !== undefined) return found
  }
  return undefined
}

/** The version with which a replay of this machine begins; `undefined` if there is nothing to replay. */
const findOldestVersion = ({ blocks, snapshot }: RecoveredState, { firstVersion, id, name }: Machine) => {
  if (firstVersion === 0 || snapshot?.removed?.some((each) => each.name === name) === true) return undefined
  const section = snapshot?.machines?.find((each) => each.name === name)
  if (section !== undefined) return section.version
  for (const block of blocks)
    for (const { index, kind, machine, payload } of LogEntry.entries(block)) {
      if (machine !== id || index <= (snapshot?.lastIndex ?? 0)) continue
      const version = kind === Kind.Upgrade ? UpgradeEntry.fromPayload(payload) : 0
      return version === UpgradeEntry.removed ? undefined : version
    }
  return undefined
}

/**
 * The highest version of each machine that the data has. Entries before the snapshot are not applied again.
 */
const storedVersions = (recovered: RecoveredState) => {
  const { blocks, identity, snapshot } = recovered
  const versions = new Map<MachineId, number>()
  if (!hasData(recovered)) return versions
  for (const name of (identity && !hasJoined(identity) && identity.bootstrapMachines) || [])
    versions.set(machineIdOf(name), 0)
  for (const { name, version } of snapshot?.machines ?? []) versions.set(machineIdOf(name), version)
  for (const block of blocks)
    for (const { index, kind, machine, payload } of LogEntry.entries(block)) {
      if (machine === 0 || index <= (snapshot?.lastIndex ?? 0)) continue
      const version = kind === Kind.Upgrade ? UpgradeEntry.fromPayload(payload) : 0
      versions.set(machine, Math.max(version, versions.get(machine) ?? 0))
    }
  for (const { name } of snapshot?.removed ?? []) versions.delete(machineIdOf(name))
  return versions
}

const describeMissing = (
  { identity, snapshot }: RecoveredState,
  missing: ReadonlyArray<MachineId>,
  machines: ReadonlyArray<Machine>
): string => {
  const known = [...(identity?.machines ?? []), ...(snapshot?.machines ?? [])].map(({ name }) => name)
  const names = missing.map((id) => known.find((name) => machineIdOf(name) === id) ?? `with the id ${id}`)
  return (
    `it has data of the state machine ${names.join(", ")}, but this node runs ${machines.map(({ name }) => name).join(", ")}. ` +
    "The data is intact. Use a different directory, or add the machine to the node's list. To delete a machine for good, start " +
    "with it, and run effect-raft machine remove NAME"
  )
}

/**
 * Compares the stored signatures with those of the machine, up to `highestVersion`. A version that the stored
 * data has not reached may still change, for example after a rollback or a failed migration.
 */
const checkSchemas = (
  { identity, snapshot }: RecoveredState,
  { name, signatures }: Machine,
  highestVersion: number
): IncompatibleSchema | undefined => {
  const stored = identity?.machines?.find((each) => each.name === name)?.signatures
  for (const [version, signature] of signatures()
    .slice(0, highestVersion + 1)
    .entries()) {
    const old = stored?.[version]
    if (!old || !signature) continue
    const found = Signature.difference(old, signature)
    if (found === undefined) continue
    const { after, before, path } = found
    const detail =
      before === undefined
        ? `${path} was added`
        : after === undefined
          ? `${path} was removed`
          : `${path} was ${before}, and is now ${after}`
    return new IncompatibleSchema({ machine: name, version, detail })
  }
  // A store that was restored from a backup has only the snapshot.
  const section = snapshot?.machines?.find((each) => each.name === name)
  const signature = section && signatures()[section.version]
  return !signature ||
    section.signatureHash === undefined ||
    section.signatureHash === Signature.hash(signature)
    ? undefined
    : new IncompatibleSchema({
        machine: name,
        version: section.version,
        detail: "the snapshot or backup was written with different Schemas"
      })
}

/** The signatures to store. Those of machines and versions that this binary lacks are kept. */
export const toStore = (
  stored: NonNullable<StoredIdentity["machines"]>,
  machines: ReadonlyArray<Machine>
): NonNullable<StoredIdentity["machines"]> => {
  const byName = new Map(stored.map(({ name, signatures }) => [name, signatures]))
  for (const { name, signatures } of machines) {
    const before = byName.get(name) ?? []
    const own = signatures().map((signature, version) => signature ?? before[version] ?? null)
    byName.set(name, [...own, ...before.slice(own.length)])
  }
  return Array.from(byName, ([name, signatures]) => ({ name, signatures }))
}
