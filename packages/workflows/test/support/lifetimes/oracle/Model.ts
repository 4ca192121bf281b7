/** What the oracle knows while it goes through a history. Its rules share this. */
import { type Entry, isUnfinished, type Listed, type Listing, type State } from "../History.ts"

/** How long the cluster may take after a fault to elect a leader, or to move the shards. */
export const recoveryMillis = 30_000

export class Violation extends Error {
  readonly property: string

  constructor(property: string, detail: string) {
    super(`${property}: ${detail}`)
    this.property = property
  }
}

export interface Execution {
  readonly isJob: boolean
  readonly beganMillis: number
  endedMillis: number | undefined
}

export interface Ask {
  readonly key: string
  readonly isAwaited: boolean
  /** The run that has that key. The next listing tells which one that is. */
  child: Run | undefined
  /**
   * The version of the state machine when the workflow last asked. Version 0 did not record a request for a
   * child that had ended, and version 1 did not record that the child was shared.
   */
  version: number
}

/** What is known about a run. The maps are by step. */
export class Run {
  readonly name: string
  /** Its latest entry in a listing. */
  listed: Listed | undefined
  /** When it was first seen to fail or to be parked. */
  firstFailedMillis = Infinity
  /** Set by a retry that covers it, until the next listing. */
  mayReopen = false
  isCompensated = false
  /** Whether a child that it has asked for has expired, because its blanket hold has lapsed. */
  hasLostChild = false
  deletedMillis: number | undefined
  /** Whether it has lost its key. */
  isGone = false
  /** The ancestor whose retry from the start covers it. The next request for its key then replaces it. */
  restartedBy: Run | undefined
  /** The runs that have asked for it, from version 2 on. `null` stands for a user. */
  readonly askers = new Set<Run | null>()
  /** The results of its steps that a retry from the start has discarded. */
  readonly discarded = new Set<string>()
  /** Its last message was stored at this time or later. */
  lastMessageMillis = 0
  /** The steps for which a result has come from outside. A second one would be a duplicate, not a message. */
  readonly answered = new Set<string>()
  readonly executions = new Map<string, Execution>()
  readonly results = new Map<string, { readonly result: string; readonly isSuccess: boolean }>()
  readonly asks = new Map<string, Ask>()
  /** The step at which it waits for a child, until it is replayed. */
  waitsAt: string | undefined

  constructor(name: string) {
    this.name = name
  }

  get isDeleted(): boolean {
    return this.deletedMillis !== undefined
  }

  /** The children whose results it reads. */
  get awaited(): ReadonlyArray<Run> {
    return Array.from(this.asks.values()).flatMap(({ child, isAwaited }) => (isAwaited ? (child ?? []) : []))
  }

  /** Those of them that the state machine must know of. */
  get knownAwaited(): ReadonlyArray<Run> {
    return this.awaited.filter((child) => this.isKnownToNeed(child))
  }

  hasAskedFor(child: Run): boolean {
    return this.asks.values().some((ask) => ask.child === child)
  }

  /** Whether the state machine must have recorded that this run has asked for the child. */
  isKnownToNeed(child: Run): boolean {
    const hasStarted = child.listed?.parent === this.name
    return this.asks.values().some((ask) => ask.child === child && (ask.version > 0 || hasStarted))
  }
}

export const canRunAgain = (state: State): boolean => isUnfinished(state) || state === "failed"

export class Model {
  readonly runs = new Map<string, Run>()
  /** The run that was last listed under each key, until it is known to have expired. */
  readonly holders = new Map<string, Run>()
  /** The keys that users have started since the last listing. */
  readonly startedKeys = new Set<string>()
  readonly faultTimes: ReadonlyArray<number>
  /** Is told of each situation that the history shows. */
  readonly count: (situation: string) => void
  /** The time of the entry that is being checked. */
  nowMillis = 0
  /** The version of the state machine at that time. */
  version = 0

  constructor(history: ReadonlyArray<Entry>, count: (situation: string) => void) {
    this.faultTimes = history.filter(({ _tag }) => _tag === "Fault").map(({ millis }) => millis)
    this.count = count
  }

  runNamed(name: string): Run {
    return this.runs.getOrInsertComputed(name, () => new Run(name))
  }

  ensure(holds: boolean, property: string, detail: string): void {
    if (!holds) throw new Violation(property, `at ${this.nowMillis} ms, ${detail}`)
  }

  /** The runs in this listing that have asked for `child`, and whose state matches. */
  askersOf(child: Run, listing: Listing, matches: (state: State) => boolean): ReadonlyArray<Run> {
    return listing
      .filter(({ state }) => matches(state))
      .map(({ run }) => this.runNamed(run))
      .filter((asker) => asker !== child && asker.hasAskedFor(child))
  }
}
