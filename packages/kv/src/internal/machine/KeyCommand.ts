/** The commands that write or delete one key, and compaction. */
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
  /** The lease that the key belongs to from now on. Default: none. */
  lease: Schema.optionalKey(LeaseId)
})
export type Put = typeof Put.Type

export const Delete = Schema.Struct({ key: Key, condition: Schema.optionalKey(IfMatch) })

/** Returns the revision of the value. */
export const put = (store: KvStore, command: Put, index: number) => {
  const { condition, key, lease = null, value } = command
  const failed = check(store, key, condition)
  if (failed !== undefined) return failed
  const problem = lease === null ? undefined : LeaseCommand.checkKeys(store, [{ key, lease }])
  if (problem !== undefined) return problem
  if (!store.hasCapacityFor([command])) throw new QuotaExceeded({ resource: "store" })
  store.put(key, value, index, lease)
  return index
}

/** Returns whether the key existed. */
export const remove = (store: KvStore, { condition, key }: typeof Delete.Type, index: number) =>
  check(store, key, condition) ?? store.delete(key, index)

/** The reply depends only on replicated state, and so not on how much history this node has. */
export const compact = (store: KvStore, revision: number) => {
  const { compactedRevision: oldest, current } = store
  if (revision > current.revision) return new KvError.FutureRevision({ revision, current: current.revision })
  if (revision <= oldest) return new KvError.Compacted({ oldest, newest: current.revision })
  store.compactedRevision = revision
  return undefined
}

const check = (store: KvStore, key: string, condition: Condition | undefined) => {
  // Only a conditional write needs the lookup.
  if (condition === undefined) return undefined
  const revision = store.current.revisionOf(key) ?? null
  const expected = condition._tag === "IfAbsent" ? null : condition.revision
  return revision === expected ? undefined : new KvError.ConditionFailed({ key, revision })
}
