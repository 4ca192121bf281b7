/** Which keys a group owns, and how that changes in a split. These rules suit any kind of state. */
import { Schema } from "effect"
import { Groups } from "@effect-raft/core"
import { AccessDenied } from "@effect-raft/core/RaftError"

/** The group `place` of `count`. */
export const Position = Schema.Struct({ place: Schema.Natural, count: Schema.Natural })

/** Only an open group serves calls. While it is pruning, it still has keys of other groups. */
export const Shard = Schema.Struct({
  ...Position.fields,
  phase: Schema.Literals(["open", "sealed", "pruning"])
})
export type Shard = typeof Shard.Type

export const batchSize = 500

export const owns = ({ count, place }: Shard, key: string) => Groups.indexOf(key, count) === place

const refusal = ({ count, place }: Shard, problem: string) =>
  new AccessDenied({ kind: "PermissionDenied", detail: `group ${Groups.idOf(place, count)} ${problem}` })

/** Every command and query begins with this. One that covers all keys of its group passes none. */
export const check = (shard: Shard, key?: string): void => {
  if (shard.phase !== "open")
    throw refusal(shard, "is sealed. Try again later, with the current number of groups")
  if (key !== undefined && !owns(shard, key))
    throw refusal(shard, `does not own this key. Send it to group ${Groups.indexOf(key, shard.count)}`)
}

/** `count` keeps a command that is meant for an old group from changing a new one, and the reverse. */
export const setPhase = (shard: Shard, count: number, phase: "open" | "sealed"): Shard => {
  if (count !== shard.count) throw refusal(shard, `is not one of ${count} groups`)
  if (shard.phase === "pruning") throw refusal(shard, "has not finished pruning")
  return { ...shard, phase }
}

/** Begins to prune if the data comes from a group with more keys. */
export const moveTo = (shard: Shard, { count, place }: typeof Position.Type): Shard => {
  if (count === shard.count && place === shard.place) return shard
  if (shard.phase !== "sealed")
    throw refusal(shard, "was not sealed before its backup, so writes may be missing")
  if (place >= count || count % shard.count !== 0 || place % shard.count !== shard.place)
    throw refusal(shard, `does not have the keys of group ${Groups.idOf(place, count)}`)
  return { count, place, phase: "pruning" }
}
