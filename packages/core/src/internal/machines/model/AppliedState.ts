/**
 * The state of a machine on one node, and how far the log is applied to it. Reads use it, and live queries
 * and remote reads of the whole state wait on it.
 */
import type { Monitor } from "./Monitor.ts"

/** The state after the entry at `index`, in the form of this version of the machine. */
export interface StateAt<State> {
  readonly index: number
  readonly version: number
  readonly state: State
}

export class AppliedState<State = unknown> {
  /** Replaced at each change. Its state is in the form of the group's version; see `Versions.stateOf`. */
  current: StateAt<State>
  /**
   * Set by a running node. The snapshot on which a slow query is repeated has none, so that the query counts
   * once.
   */
  monitor: Monitor | undefined
  private readonly listeners = new Set<() => void>()
  private readonly waiting = new Set<{ readonly index: number; readonly listener: () => void }>()
  private lastEntry = 0

  constructor(state: State, version = 0) {
    this.current = { index: 0, version, state }
  }

  get state(): State {
    return this.current.state
  }

  get index(): number {
    return this.current.index
  }

  get version(): number {
    return this.current.version
  }

  /** The index of the last entry, whether or not it has changed the state. */
  get appliedIndex(): number {
    return Math.max(this.lastEntry, this.index)
  }

  /** Runs a query under the monitor, if there is one. */
  measure<A>(query: string, run: () => A): A {
    return this.monitor === undefined ? run() : this.monitor.measure(query, run)
  }

  /** The entry at `index` is being applied. */
  reach(index: number): void {
    this.lastEntry = index
    if (this.waiting.size === 0) return
    for (const waiter of this.waiting)
      if (waiter.index <= index && this.waiting.delete(waiter)) waiter.listener()
  }

  /** Calls `listener` when the entry at `index` is reached, unless the returned function was called. */
  onReached(index: number, listener: () => void): () => void {
    const waiter = { index, listener }
    this.waiting.add(waiter)
    return () => void this.waiting.delete(waiter)
  }

  /** The command at `index` has returned a new state, or may have modified a mutable one. */
  change(state: State, index: number): void {
    this.current = { index, version: this.current.version, state }
    this.notify()
  }

  /** The group runs another version of the machine, in whose form the state is now. */
  upgrade(state: State, version: number): void {
    this.current = { ...this.current, state, version }
    this.notify()
  }

  /** The state was restored from a snapshot that ends at `restored.index`. */
  replace(restored: StateAt<State>): void {
    this.current = restored
    this.monitor?.observe(restored.state)
    this.reach(restored.index)
    this.notify()
  }

  /** Calls `listener` after each change, until the returned function is called. It must be fast. */
  onChange(listener: () => void): () => void {
    this.listeners.add(listener)
    return () => void this.listeners.delete(listener)
  }

  private notify(): void {
    for (const listener of this.listeners) listener()
  }
}
