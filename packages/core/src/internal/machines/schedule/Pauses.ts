/**
 * What operators have paused in the schedule of a machine. It is replicated, but only the leader acts on it, by not starting
 * those items: no rule of an entry depends on it.
 */
import type { Paused } from "../model/SnapshotMeta.ts"

export class Pauses {
  private readonly listeners = new Set<() => void>()
  /** `undefined` if nothing is paused. */
  current: Paused | undefined

  has(name: string): boolean {
    return this.current !== undefined && (this.current === "All" || this.current.includes(name))
  }

  /** Pauses or resumes a command or job, or without a name, all of them. */
  change(name: string | undefined, isPaused: boolean): void {
    if (name === undefined) return this.set(isPaused ? "All" : undefined)
    if (this.current === "All") return
    const others = (this.current ?? []).filter((each) => each !== name)
    const names = isPaused ? [...others, name] : others
    this.set(names.length === 0 ? undefined : names)
  }

  set(paused: Paused | undefined): void {
    this.current = paused
    for (const listener of this.listeners) listener()
  }

  /** Calls `listener` at each change, until the returned function is called. */
  onChange(listener: () => void): () => void {
    this.listeners.add(listener)
    return () => void this.listeners.delete(listener)
  }
}
