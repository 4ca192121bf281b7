/**
 * Tells a fault of the application from the trouble of single tenants, for the jobs with one name. The leader
 * feeds it with the outcomes of their attempts, and `TenantBlame.ts` asks it.
 *
 * Among many tenants, some always fail. So failures are _widespread_ only if first attempts have failed in
 * two lanes, and no job has succeeded since. Retries don't count, or two tenants whose servers are down would
 * raise an alert on a quiet night.
 */
import type { LaneKey } from "./Lane.ts"

export class FailingLanes {
  /** The lanes in which a first attempt has failed since the last success. It stops growing at two. */
  private readonly keys = new Set<LaneKey>()

  get isWidespread(): boolean {
    return this.keys.size >= 2
  }

  onFailure(key: LaneKey, attempt: number): void {
    if (attempt === 1 && !this.isWidespread) this.keys.add(key)
  }

  onSuccess(): void {
    this.keys.clear()
  }
}
