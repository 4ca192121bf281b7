/**
 * The locks of the shards. Only the runner that holds a shard's lock runs its entities and singletons.
 *
 * No timer releases a lock. One that has expired stays until `acquire` gives it to another runner, or its
 * holder renews it.
 */
import { type ApplyMeta, hasLeaseEnded } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import { Index } from "./Index.ts"

export const ShardLock = Schema.TaggedStruct("ShardLock", {
  shard: Schema.String,
  /** The process of the runner that holds it. */
  holder: Schema.String,
  renewedMillis: Schema.Finite,
  ttlMillis: Schema.Finite
})
export type ShardLock = typeof ShardLock.Type

export class ShardLocks {
  private readonly byShard = new Map<string, ShardLock>()
  private readonly byHolder = new Index()

  records(): Iterable<ShardLock> {
    return this.byShard.values()
  }

  restore(lock: ShardLock): void {
    const { holder, shard } = lock
    const previous = this.holderOf(shard)
    if (previous !== undefined && previous !== holder) this.byHolder.delete(previous, shard)
    this.byHolder.add(holder, shard)
    this.byShard.set(shard, lock)
  }

  holderOf(shard: string): string | undefined {
    return this.byShard.get(shard)?.holder
  }

  heldBy(holder: string): Iterable<string> {
    return this.byHolder.get(holder)
  }

  hasLocks(holder: string): boolean {
    return Array.from(this.heldBy(holder)).length > 0
  }

  /** Takes the locks that are free, expired or already held by `holder`, and returns their shards. */
  acquire(
    holder: string,
    shards: ReadonlyArray<string>,
    ttlMillis: number,
    meta: ApplyMeta
  ): ReadonlyArray<string> {
    const renewedMillis = meta.uptimeMillis
    return shards.filter((shard) => {
      const lock = this.byShard.get(shard)
      if (lock !== undefined && lock.holder !== holder && !hasLeaseEnded(lock, meta)) return false
      this.restore({ _tag: "ShardLock", shard, holder, renewedMillis, ttlMillis })
      return true
    })
  }

  /**
   * Renews the locks that `holder` still has, and returns their shards. A lock that it has lost is not taken
   * back.
   */
  renew(holder: string, shards: ReadonlyArray<string>, meta: ApplyMeta): ReadonlyArray<string> {
    const renewedMillis = meta.uptimeMillis
    return shards.filter((shard) => {
      const lock = this.byShard.get(shard)
      if (lock?.holder !== holder) return false
      this.restore({ ...lock, renewedMillis })
      return true
    })
  }

  release(holder: string, shard: string): void {
    if (this.holderOf(shard) !== holder) return
    this.byHolder.delete(holder, shard)
    this.byShard.delete(shard)
  }

  releaseAll(holder: string): void {
    for (const shard of Array.from(this.heldBy(holder))) this.release(holder, shard)
  }
}
