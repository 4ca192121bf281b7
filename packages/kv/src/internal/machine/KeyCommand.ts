/**
 * The payloads and handlers of the commands `Put`, `Delete` and `Compact` of `KvMachine`.
 *
 * The handlers change the store in place, which cannot be undone, so they finish all checks before they
 * change anything. They return a refusal as an error value, which `KvMachine` turns into the command's
 * failure. The exception is `QuotaExceeded`, which is not among a command's declared errors, and which the
 * core expects to be thrown.
 */
import { QuotaExceeded } from "@effect-raft/core/RaftError"
import * as Schema from "effect/Schema"
import * as KvError from "../../KvError.ts"
import { Key, Revision } from "../store/Entry.ts"
import type { KvStore } from "../store/KvStore.ts"
import * as LeaseCommand from "./LeaseCommand.ts"
import { LeaseId } from "../store/LeaseId.ts"

/** The key must not exist. */
export const IfAbsent = Schema.TaggedStruct("IfAbsent", {})

/** The current value must have this revision. */
const IfMatch = Schema.TaggedStruct("IfMatch", { revision: Revision })

const Condition = Schema.Union([IfAbsent, IfMatch])
export type Condition = typeof Condition.Type

export const Put = Schema.Struct({
  key: Key,
  value: Schema.Uint8Array,
  condition: Schema.optionalKey(Condition),
  /** The lease that the key belongs to from now on. If omitted, the key leaves any lease that it has. */
  lease: Schema.optionalKey(LeaseId)
})
export type Put = typeof Put.Type

export const Delete = Schema.Struct({ key: Key, condition: Schema.optionalKey(IfMatch) })

/** Stores a value, and returns its revision, which is the command's log `index`. */
export const put = (store: KvStore, command: Put, index: number) => {
  const { condition, key, lease = null, value } = command
  const conditionError = checkCondition(store, key, condition)
  if (conditionError !== undefined) return conditionError
  const leaseError = lease === null ? undefined : LeaseCommand.checkKeys(store, [{ key, lease }])
  if (leaseError !== undefined) return leaseError
  if (!store.hasCapacityFor([command])) throw new QuotaExceeded({ resource: "store" })
  store.put(key, value, index, lease)
  return index
}

/** Deletes a key, and returns whether it existed. */
export const remove = (store: KvStore, { condition, key }: typeof Delete.Type, index: number) =>
  checkCondition(store, key, condition) ?? store.delete(key, index)

/**
 * Makes the states before `revision` unreadable. This frees no memory. It only raises a replicated limit,
 * because etcd's clients expect every node to answer `Compacted` afterwards.
 *
 * The checks ignore how much change history this node actually has. That differs between nodes, and the reply
 * to a command must be the same on all of them.
 */
export const compact = (store: KvStore, revision: number) => {
  const { compactedRevision: oldest, current } = store
  if (revision > current.revision) return new KvError.FutureRevision({ revision, current: current.revision })
  if (revision <= oldest) return new KvError.Compacted({ oldest, newest: current.revision })
  store.compactedRevision = revision
  return undefined
}

/** Returns the error if the condition does not hold. A key that does not exist has the revision `null`. */
const checkCondition = (store: KvStore, key: string, condition: Condition | undefined) => {
  if (condition === undefined) return undefined
  const revision = store.current.revisionOf(key) ?? null
  const expected = condition._tag === "IfAbsent" ? null : condition.revision
  return revision === expected ? undefined : new KvError.ConditionFailed({ key, revision })
}
