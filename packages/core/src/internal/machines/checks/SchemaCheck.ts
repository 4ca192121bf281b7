/**
 * Checks at startup that the stored data belongs to the node's state machines. `MachineRecovery` refuses to
 * start the node if one of these functions returns an error. They detect three things:
 *
 * - The data has a machine that this binary lacks. That machine would be left out of the next snapshot.
 * - The data needs a version of a machine whose class has been deleted.
 * - The Schemas of a machine were changed without a new version. The machine would fail on old entries, or
 *   compute different digests than its peers.
 *
 * A signature describes the Schemas of one version of a machine. The identity in the node's store keeps the
 * signatures with which the node last ran.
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

/** Whether the store has a snapshot, a log, or a term above 0. */
export const hasData = (recovered: RecoveredState): boolean => findWriter(recovered) !== undefined

/** Whether the stored log has an entry with this index and term. */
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
  const missing = Array.from(findHighestVersions(recovered).keys()).filter(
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
  const highestVersions = findHighestVersions(recovered)
  for (const machine of machines) {
    // A machine's `firstVersion` is above 0 only if its earlier versions have been deleted.
    const oldest = machine.firstVersion > 0 ? findOldestVersion(recovered, machine) : undefined
    if (oldest !== undefined && oldest < machine.firstVersion) return toDeletedVersionError(machine, oldest)

    const highest = highestVersions.get(machine.id)
    if (highest === undefined) continue
    const error = compareWithIdentity(recovered, machine, highest) ?? compareWithSnapshot(recovered, machine)
    if (error !== undefined) return error
  }
  return undefined
}

/**
 * The version at which the replay of a machine begins: that of its section in the snapshot, or else the one
 * at which its first entry creates it. Returns `undefined` if there is nothing to replay.
 */
const findOldestVersion = ({ blocks, snapshot }: RecoveredState, { id, name }: Machine) => {
  if (snapshot?.removed?.some((each) => each.name === name) === true) return undefined
  const section = snapshot?.machines?.find((each) => each.name === name)
  if (section !== undefined) return section.version
  for (const block of blocks)
    for (const entry of LogEntry.entries(block)) {
      if (entry.machine !== id || entry.index <= (snapshot?.lastIndex ?? 0)) continue
      const version = versionNamedBy(entry)
      return version === UpgradeEntry.removed ? undefined : version
    }
  return undefined
}

/**
 * The machines that the stored data needs, each with the highest version that it reaches.
 *
 * Entries that the snapshot covers don't count, because they are not applied again. A removed machine is
 * needed until the snapshot lists it as removed.
 */
const findHighestVersions = (recovered: RecoveredState) => {
  const { blocks, identity, snapshot } = recovered
  const versions = new Map<MachineId, number>()
  if (!hasData(recovered)) return versions
  // The machines with which this node has created its cluster exist even if they have had no entry.
  if (identity !== undefined && !hasJoined(identity)) {
    for (const name of identity.bootstrapMachines ?? []) versions.set(machineIdOf(name), 0)
  }
  for (const { name, version } of snapshot?.machines ?? []) versions.set(machineIdOf(name), version)
  for (const block of blocks)
    for (const entry of LogEntry.entries(block)) {
      // An entry with the id 0, such as a no-op, belongs to no machine.
      if (entry.machine === 0 || entry.index <= (snapshot?.lastIndex ?? 0)) continue
      versions.set(entry.machine, Math.max(versionNamedBy(entry), versions.get(entry.machine) ?? 0))
    }
  for (const { name } of snapshot?.removed ?? []) versions.delete(machineIdOf(name))
  return versions
}

/**
 * The version to which an `Upgrade` entry switches, which may be `UpgradeEntry.removed`. 0 for any other
 * entry.
 */
const versionNamedBy = ({ kind, payload }: LogEntry.LogEntry): number =>
  kind === Kind.Upgrade ? UpgradeEntry.fromPayload(payload) : 0

const describeMissing = (
  { identity, snapshot }: RecoveredState,
  missing: ReadonlyArray<MachineId>,
  machines: ReadonlyArray<Machine>
): string => {
  // A log entry has only the id of its machine, so the name may be unknown.
  const known = [...(identity?.machines ?? []), ...(snapshot?.machines ?? [])].map(({ name }) => name)
  const names = missing.map((id) => known.find((name) => machineIdOf(name) === id) ?? `with the id ${id}`)
  return (
    `it has data of the state machine ${names.join(", ")}, but this node runs ${machines.map(({ name }) => name).join(", ")}. ` +
    "The data is intact. Use a different directory, or add the state machine to the node's list. To delete a state machine for good, start " +
    "with it, and run effect-raft machine remove NAME"
  )
}

/**
 * Compares the signatures in the store's identity with those of the machine, up to `highestVersion`. A
 * version that the stored data has not reached may still change, for example after a rollback or a failed
 * migration.
 */
const compareWithIdentity = (
  { identity }: RecoveredState,
  { name, signatures }: Machine,
  highestVersion: number
): IncompatibleSchema | undefined => {
  const storedSignatures = identity?.machines?.find((each) => each.name === name)?.signatures
  const ownSignatures = signatures().slice(0, highestVersion + 1)
  for (const [version, own] of ownSignatures.entries()) {
    const stored = storedSignatures?.[version]
    // The node has never run with this version, or this binary has deleted it.
    if (!stored || !own) continue
    const difference = Signature.difference(stored, own)
    if (difference !== undefined)
      return new IncompatibleSchema({ machine: name, version, detail: describeDifference(difference) })
  }
  return undefined
}

type Difference = NonNullable<ReturnType<typeof Signature.difference>>

const describeDifference = ({ after, before, path }: Difference): string => {
  if (before === undefined) return `${path} was added`
  if (after === undefined) return `${path} was removed`
  return `${path} was ${before}, and is now ${after}`
}

/**
 * Compares the hash of the signature in the snapshot with that of the machine. A store that was restored from
 * a backup has no signatures in its identity, so this is the only check for it.
 */
const compareWithSnapshot = (
  { snapshot }: RecoveredState,
  { name, signatures }: Machine
): IncompatibleSchema | undefined => {
  const section = snapshot?.machines?.find((each) => each.name === name)
  // An imported state has no hash.
  if (section?.signatureHash === undefined) return undefined
  const own = signatures()[section.version]
  if (!own || section.signatureHash === Signature.hash(own)) return undefined
  return new IncompatibleSchema({
    machine: name,
    version: section.version,
    detail: "the snapshot or backup was written with different Schemas"
  })
}

/**
 * Returns the signatures to keep in the store's identity from now on. Those of this binary replace the
 * `stored` ones, and the stored ones of machines and versions that this binary lacks are kept.
 */
export const toStore = (
  stored: NonNullable<StoredIdentity["machines"]>,
  machines: ReadonlyArray<Machine>
): NonNullable<StoredIdentity["machines"]> => {
  const byName = new Map(stored.map(({ name, signatures }) => [name, signatures]))
  for (const { name, signatures } of machines) {
    const before = byName.get(name) ?? []
    const own = signatures().map((signature, version) => signature ?? before[version] ?? null)
    const ofLaterVersions = before.slice(own.length)
    byName.set(name, [...own, ...ofLaterVersions])
  }
  return Array.from(byName, ([name, signatures]) => ({ name, signatures }))
}
