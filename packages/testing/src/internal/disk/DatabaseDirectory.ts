/**
 * The simulated database files of one node: what they contain, what a crash leaves of that, and how slow or
 * faulty they are. `DatabaseDisk.ts` builds the operations of `DatabasePort` on them, and
 * `SimulatedDatabases.ts` injects the faults.
 *
 * A _commit_ is a transaction of the database. It stores the whole state with its position in the log, and
 * becomes durable with a _flush_. An _installation_ replaces the state in two steps: it stores a copy of
 * another state, and its _switch_ then puts that copy into use.
 */
import { IoFailed, StorageError } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { type Rng, makeRng } from "../Rng.ts"
import type { Fate } from "./FaultyDisk.ts"

/**
 * Events involving databases, which are counted in a simulation's summary.
 *
 * @since 0.1.0
 * @category models
 */
export type StateEvent =
  /** A node found a committed state in its database's files at startup. */
  | "statesRecovered"
  /** A crash or a failed flush lost commits. */
  | "statesRolledBack"
  | "statesFlushed"
  | "statesCopied"
  | "statesInstalled"
  /** A node stopped while it was installing a copy of a state. */
  | "installsCutOff"
  /** A commit, flush, copy or installation reported an error. */
  | "stateFailures"

export interface Options {
  readonly seed: string
  /**
   * The probability that an operation takes much longer, and that a copy fails. `repair` sets it to 0 for one
   * directory.
   */
  readonly flakiness: number
  readonly onEvent: (event: StateEvent) => void
  /** Called with a description of a call that the port does not allow. */
  readonly onMisuse: (what: string) => void
}

export interface Commit {
  readonly bytes: Uint8Array
  readonly position: Uint8Array
}

/** The time from opening the files of a directory to closing them. */
export interface Session {
  /** Once a flush has failed, later flushes of this session make nothing durable. */
  hasFlushFailed: boolean
  /** The running operation, if any, during which the node must not apply commands, commit or install. */
  exclusiveOperation: "afterCommit" | "an installation" | undefined
}

/**
 * The probability that a commit is the operation that fails after `failsNext` has been set. Commits are so
 * frequent that they would otherwise take nearly all requested failures.
 */
const commitFailureProbability = 0.2

/** The files of one node, and their faults. They outlive the node, so that it finds them after a restart. */
export class Directory {
  readonly name: string
  readonly options: Options
  readonly rng: Rng
  /**
   * The states that a power failure can leave, oldest first. The first is durable, and the others have not
   * been flushed. `undefined` stands for the initial state, before any commit.
   */
  commits: Array<Commit | undefined> = [undefined]
  /** The commit that an installation has stored, until its switch is called or the files are closed. */
  private pendingInstall: Commit | undefined
  /** The session that has the files open. The operations of any earlier session fail. */
  private session: Session | undefined
  /**
   * False from a crash until the node is started again. A start that began before the crash may still be
   * running, and must not open the files.
   */
  hasPower = true
  latencyMillis = 0
  flakiness: number
  /** Whether the test has asked for an upcoming operation to fail. That failure resets it. */
  failsNext = false
  private isHanging = false
  /** Closed while `isHanging`. See `wait`. */
  private hangLatch = Latch.makeUnsafe(true)

  constructor(name: string, options: Options) {
    this.name = name
    this.options = options
    this.flakiness = options.flakiness
    this.rng = makeRng(`${options.seed}/${name}`)
  }

  /** Opens the files, and returns the newest commit, which the port requires `open` to make durable. */
  beginSession(session: Session): Commit | undefined {
    if (this.session !== undefined) this.options.onMisuse(`${this.name} was opened twice`)
    this.session = session
    this.commits = this.commits.slice(-1)
    return this.commits[0]
  }

  isOpenIn(session: Session): boolean {
    return this.session === session
  }

  addCommit(commit: Commit): void {
    this.commits.push(commit)
  }

  /**
   * Makes a commit durable, by dropping the earlier ones to which a power failure could go back. It does
   * nothing if a later flush or an installation has already dropped this commit.
   */
  makeDurable(commit: Commit | undefined): void {
    const index = this.commits.indexOf(commit)
    if (index > 0) this.commits.splice(0, index)
  }

  beginInstall(commit: Commit): void {
    this.pendingInstall = commit
  }

  completeInstall(commit: Commit): void {
    this.commits = [commit]
    this.pendingInstall = undefined
    this.options.onEvent("statesInstalled")
  }

  hang(): void {
    this.isHanging = true
    this.hangLatch.closeUnsafe()
  }

  release(): void {
    this.isHanging = false
    this.hangLatch.openUnsafe()
  }

  repair(): void {
    this.release()
    this.latencyMillis = 0
    this.flakiness = 0
    this.failsNext = false
  }

  /**
   * With the fate "Lost" the power fails. With "Kept" only the process dies, and commits survive as in a
   * `close`.
   */
  crash(fate: Fate): void {
    this.close()
    if (fate === "Lost") this.rollBack()
    this.hasPower = false
    // Wake the hanging operations, so that they end. A new latch keeps the disk hanging for the next session.
    const oldLatch = this.hangLatch
    this.hangLatch = Latch.makeUnsafe(!this.isHanging)
    oldLatch.openUnsafe()
  }

  wipe(): void {
    this.crash("Kept")
    this.commits = [undefined]
  }

  /** Ends the session, and decides what becomes of the writes that it has left in doubt. */
  close(): void {
    // After a failed flush, commits can be lost even without a power failure.
    if (this.session?.hasFlushFailed === true) this.rollBack()
    this.session = undefined
    if (this.pendingInstall === undefined) return
    // An installation has not reached its switch, so either the old or the new state remains.
    this.options.onEvent("installsCutOff")
    if (this.rng.happens(0.5)) this.commits = [this.pendingInstall]
    this.pendingInstall = undefined
  }

  /**
   * Lets the time of one step pass. It waits while the disk hangs, and then for the disk's latency. With the
   * probability `flakiness`, it adds a random delay of up to `maxExtraMillis`. It yields even if there is no
   * delay.
   */
  wait(maxExtraMillis: number): Effect.Effect<void> {
    return Effect.suspend(() => {
      const extraMillis = this.rng.happens(this.flakiness) ? this.rng.within([1, maxExtraMillis]) : 0
      const millis = this.latencyMillis + extraMillis
      return Effect.andThen(this.hangLatch.await, millis === 0 ? Effect.yieldNow : Effect.sleep(millis))
    })
  }

  /**
   * Decides whether an operation fails, and returns its error if so. It fails if its session has ended, if it
   * takes the failure that `failsNext` asks for, or else by chance, with `probability`.
   */
  drawFailure(session: Session, operation: string, probability = 0): StorageError | undefined {
    if (!this.isOpenIn(session)) return this.error(operation, "the files are closed")
    const isRequested =
      this.failsNext && (operation !== "commit" || this.rng.happens(commitFailureProbability))
    if (!isRequested && !this.rng.happens(probability)) return undefined
    if (isRequested) this.failsNext = false
    this.options.onEvent("stateFailures")
    return this.error(operation, "the test requested a disk error")
  }

  error(operation: string, detail: string): StorageError {
    return new StorageError({ reason: new IoFailed({ operation, location: this.name, detail }) })
  }

  /** Goes back to the durable commit half of the time, and otherwise to any of `commits`. */
  private rollBack(): void {
    const newestIndex = this.commits.length - 1
    const keptIndex = this.rng.happens(0.5) ? 0 : this.rng.within([0, newestIndex])
    if (keptIndex < newestIndex) this.options.onEvent("statesRolledBack")
    this.commits = [this.commits[keptIndex]]
  }
}
