/**
 * The state of a machine on one node, with the last commands, from which followers of `changes` continue.
 *
 * The history is only in the memory of this node, neither replicated nor in snapshots. It consists of two segments, each
 * with the state at its beginning and the commands after it. Old states are not kept for every change, because a state
 * may be large: a follower applies the commands itself.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { ApplyMeta } from "./ApplyMeta.ts"

/** The state after the entry at `index`, in the form of this version of the machine. */
export interface StateAt<State> {
  readonly index: number
  readonly version: number
  readonly state: State
}

/** A command that changed the state. */
export interface AppliedCommand {
  readonly meta: ApplyMeta
  /** The encoded command. */
  readonly bytes: Uint8Array
}

/** How far a follower of the history is. */
export interface Position {
  /** The index of the last change that it has seen; -1 for none. */
  readonly after: number
  /** Whether it has the state at `after`. Otherwise it gets an earlier state to begin with. */
  readonly hasState: boolean
}

/** What follows a {@link Position}. */
export interface Update<State> {
  /** The state to begin with. Absent if the follower can continue from its own state. */
  readonly from?: StateAt<State>
  readonly commands: ReadonlyArray<AppliedCommand>
}

interface Segment<State> {
  readonly first: StateAt<State>
  readonly commands: Array<AppliedCommand>
  bytes: number
}

/** The limits of a segment. */
const maxCommands = 1024
const maxBytes = 512 * 1024

export class History<State = unknown> {
  /** Replaced at each change. Its state is in the form of the group's version; see `Implementation.stateOf`. */
  current: StateAt<State>
  private segments: ReadonlyArray<Segment<State>>
  private readonly listeners = new Set<() => void>()
  private readonly waiting = new Set<{ readonly index: number; readonly listener: () => void }>()
  private lastEntry = 0
  private changed: Deferred.Deferred<void> | undefined
  private latest:
    | { readonly after: number; readonly index: number; readonly update: Update<State> }
    | undefined

  constructor(state: State, version = 0) {
    this.current = { index: 0, version, state }
    this.segments = [begin(this.current)]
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

  /** A command has changed the state. `bytes` may be a view, and is copied. */
  change(state: State, meta: ApplyMeta, bytes: Uint8Array): void {
    this.current = { index: meta.index, version: this.current.version, state }
    const segment = this.segments.at(-1)!
    segment.commands.push({ meta, bytes: bytes.slice() })
    segment.bytes += bytes.byteLength
    if (segment.commands.length >= maxCommands || segment.bytes >= maxBytes)
      this.segments = [segment, begin(this.current)]
    this.notify()
  }

  /** A command may have changed the state, which is a mutable structure. Its commands are not kept. */
  mutate(state: State, { index }: ApplyMeta): void {
    this.current = { index, version: this.current.version, state }
    this.notify()
  }

  /** The group runs another version of the machine, in whose form the state is now. */
  upgrade(state: State, version: number): void {
    this.current = { ...this.current, state, version }
    this.notify()
  }

  /** The state was restored from a snapshot that ends at `index`. */
  replace(restored: StateAt<State>): void {
    this.current = restored
    this.segments = [begin(restored)]
    this.reach(restored.index)
    this.notify()
  }

  /** Drops the earlier states, which keep deleted data in memory. A follower that is behind continues with the current one. */
  compact(): void {
    this.segments = [begin(this.current)]
  }

  since({ after, hasState }: Position): Update<State> {
    const first = this.segments.findLastIndex((segment) => segment.first.index <= after)
    if (first === -1) return { from: this.current, commands: [] }
    if (!hasState) {
      const from = this.segments[first]!.first
      return { from, commands: this.commandsAfter(from.index) }
    }
    // Most followers ask for the same commands: those since the last change.
    if (this.latest?.after !== after || this.latest.index !== this.index)
      this.latest = { after, index: this.index, update: { commands: this.commandsAfter(after) } }
    return this.latest.update
  }

  private commandsAfter(index: number): ReadonlyArray<AppliedCommand> {
    const found: Array<AppliedCommand> = []
    for (const { commands } of this.segments.toReversed()) {
      for (let at = commands.length - 1; at >= 0; at--) {
        if (commands[at]!.meta.index <= index) return found.toReversed()
        found.push(commands[at]!)
      }
    }
    return found.toReversed()
  }

  /** Calls `listener` after each change, until the returned function is called. It must be fast. */
  onChange(listener: () => void): () => void {
    this.listeners.add(listener)
    return () => void this.listeners.delete(listener)
  }

  /** Completes with the next change. Get it before reading the state. */
  get next(): Effect.Effect<void> {
    return Deferred.await((this.changed ??= Deferred.makeUnsafe()))
  }

  private notify(): void {
    const { changed } = this
    this.changed = undefined
    if (changed !== undefined) Deferred.doneUnsafe(changed, Effect.void)
    for (const listener of this.listeners) listener()
  }
}

const begin = <State>(first: StateAt<State>): Segment<State> => ({ first, commands: [], bytes: 0 })
