/**
 * The state of a state machine on one node, and how far the log has been applied to it. The replica and its
 * backend update it as they apply entries, and queries read it. Live queries listen for changes of the state
 * (`onChange`), and a remote read of the whole state waits for a log index (`onReached`).
 *
 * Not every entry changes the state, so there are two indexes: `index` is that of the last change, and
 * `appliedIndex` that of the last entry.
 */
import { constFalse } from "effect/Function"
import type { Monitor } from "./Monitor.ts"

/** The state after the entry at `index`. It has the form that `version` of the state machine defines. */
export interface StateAt<State> {
  readonly index: number
  readonly version: number
  readonly state: State
}

export class AppliedState<State = unknown> {
  /**
   * A new object after each change, even if the state was modified in place, so its identity tells whether
   * anything has changed. Its `version` is the one that the group runs, which may be older than this
   * binary's. `Versions.stateOf` converts the state to the newer form.
   */
  current: StateAt<State>
  /**
   * Set by a running node. A slow SQL query is repeated on a separate `AppliedState`, which has no monitor,
   * so that the query is counted only once.
   */
  monitor: Monitor | undefined
  /** Whether the whole schedule of the state machine is paused. The replica connects this to its table. */
  isSchedulePaused: () => boolean = constFalse
  private readonly changeListeners = new Set<() => void>()
  /** The listeners of `onReached` that have not been called yet. */
  private readonly waiters = new Set<{ readonly index: number; readonly listener: () => void }>()
  /** The index of the last call of `reach`. */
  private reachedIndex = 0

  constructor(state: State, version = 0) {
    this.current = { index: 0, version, state }
  }

  get state(): State {
    return this.current.state
  }

  /**
   * The index of the last entry that has changed the state, or of the snapshot if none has since the restore.
   */
  get index(): number {
    return this.current.index
  }

  get version(): number {
    return this.current.version
  }

  /** The index of the last entry, whether or not it has changed the state. */
  get appliedIndex(): number {
    return Math.max(this.reachedIndex, this.index)
  }

  /**
   * Runs the query with the name `query`. If there is a monitor, it records the outcome and the duration.
   */
  measure<A>(query: string, run: () => A): A {
    return this.monitor === undefined ? run() : this.monitor.measure(query, run)
  }

  /** Called for each entry as it is applied, whether or not it is going to change the state. */
  reach(index: number): void {
    this.reachedIndex = index
    if (this.waiters.size === 0) return
    for (const waiter of this.waiters) {
      if (waiter.index > index) continue
      this.waiters.delete(waiter)
      waiter.listener()
    }
  }

  /**
   * Calls `listener` once, at the next `reach` with at least this `index`. It is not called right away for an
   * index that was reached earlier, so check `appliedIndex` too. Returns a function that cancels the wait.
   */
  onReached(index: number, listener: () => void): () => void {
    const waiter = { index, listener }
    this.waiters.add(waiter)
    return () => void this.waiters.delete(waiter)
  }

  /** Called when the entry at `index` has produced a new state, or may have modified a mutable one. */
  change(state: State, index: number): void {
    this.current = { index, version: this.current.version, state }
    this.notify()
  }

  /** Called when the group has switched to another version of the state machine, with the migrated state. */
  upgrade(state: State, version: number): void {
    this.current = { ...this.current, state, version }
    this.notify()
  }

  /** Called when the state has been restored from a snapshot that ends at `restored.index`. */
  replace(restored: StateAt<State>): void {
    this.current = restored
    this.monitor?.observe(restored.state)
    this.reach(restored.index)
    this.notify()
  }

  /**
   * Calls `listener` after each change, until the returned function is called. The listener must be fast,
   * because it runs while an entry is being applied.
   */
  onChange(listener: () => void): () => void {
    this.changeListeners.add(listener)
    return () => void this.changeListeners.delete(listener)
  }

  private notify(): void {
    for (const listener of this.changeListeners) listener()
  }
}
