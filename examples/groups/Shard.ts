/** Which keys a group owns, and how that changes in a split. These rules suit any kind of state. */
import { Schema } from "effect"
import { Groups } from "@effect-raft/core"
import { AccessDenied } from "@effect-raft/core/RaftError"

/** Which group this is: `place` is its index, from 0, among `count` groups. */
export const Position = Schema.Struct({ place: Schema.Natural, count: Schema.Natural })

/**
 * Only an open group serves calls. A split seals the group, and restores its backup into each new group. A
 * new group then prunes, that is, deletes the keys of the others. After that it is sealed until you open it.
 */
export const Shard = Schema.Struct({
  ...Position.fields,
  phase: Schema.Literals(["open", "sealed", "pruning"])
})
export type Shard = typeof Shard.Type

/** How many keys one Prune command looks at. */
export const batchSize = 500

export const owns = ({ count, place }: Shard, key: string) => Groups.indexOf(key, count) === place

const refusal = ({ count, place }: Shard, problem: string) =>
  new AccessDenied({ kind: "PermissionDenied", detail: `group ${Groups.idOf(place, count)} ${problem}` })

/** Throws unless the group is open and owns `key`. Omit `key` in a handler that covers the whole group. */
export const check = (shard: Shard, key?: string): void => {
  if (shard.phase !== "open")
    throw refusal(shard, "is sealed. Try again later, with the current number of groups")
  if (key !== undefined && !owns(shard, key))
    throw refusal(shard, `does not own this key. Send it to group ${Groups.indexOf(key, shard.count)}`)
}

/**
 * Opens or seals the group. The caller states the `count` that it expects, so that a command meant for a
 * group from before a split can't change one from after it, or the reverse.
 */
export const setPhase = (shard: Shard, count: number, phase: "open" | "sealed"): Shard => {
  if (count !== shard.count) throw refusal(shard, `is not one of ${count} groups`)
  if (shard.phase === "pruning") throw refusal(shard, "has not finished pruning")
  return { ...shard, phase }
}

/**
 * Gives a restored copy its new position, and starts pruning. Does nothing if it already has that position.
 */
export const moveTo = (shard: Shard, { count, place }: typeof Position.Type): Shard => {
  if (count === shard.count && place === shard.place) return shard
  if (shard.phase !== "sealed")
    throw refusal(shard, "was not sealed before its backup, so writes may be missing")
  // A key's group is its hash modulo the count. So 1-of-2 has all keys of 1-of-4 and of 3-of-4.
  const hasAllKeys = count % shard.count === 0 && place % shard.count === shard.place
  if (place >= count || !hasAllKeys)
    throw refusal(shard, `does not have the keys of group ${Groups.idOf(place, count)}`)
  return { count, place, phase: "pruning" }
}
