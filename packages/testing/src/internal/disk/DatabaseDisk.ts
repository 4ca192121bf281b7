/**
 * Simulates the files of a database, in memory and on the `Clock`. It implements the core's `DatabasePort`,
 * through which a node keeps a state in files of its own. `SimulatedDatabases.ts` connects it to a test
 * cluster.
 *
 * A _commit_ here is a transaction of the database, and not Raft's commit. It stores the whole state with a
 * _position_: bytes that tell the node how far it has applied the log. Commits become durable with a _flush_.
 * A _copy_ of a commit is exported for a follower or a backup. An _installation_ replaces the state with a
 * copy in two steps: it stores the bytes, and returns a function, the _switch_, that puts them into use.
 *
 * The files show the worst behaviour that `DatabasePort` permits:
 *
 * - A power failure goes back to any commit since the last flush.
 * - A crash before the switch of an installation leaves either the old state or the new one.
 * - An export _pins_ the commit that it copies only after a delay, so it takes any commit made until then.
 * - After a failed flush, later flushes succeed, but make nothing durable.
 *
 * They also check the node's side of the port, and report forbidden calls to `onMisuse`.
 */
import { type Copy, ErrorText, type Files, type DatabasePort } from "@effect-raft/core/unstable"
import { IoFailed, StorageError } from "@effect-raft/core/RaftStorage"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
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

/** How a state is created, stored in a commit, and loaded again. */
export interface Format<State> {
  /**
   * Creates the initial state. It must call `beforeChange` before a command changes it, so that the files can
   * report a command that comes at a forbidden time.
   */
  readonly initial: (beforeChange: () => void) => State
  readonly encode: (state: State) => Uint8Array
  /**
   * Throws if the bytes are invalid. Otherwise it returns a function that replaces the contents of a state
   * with them. These are two steps because an installation must refuse invalid bytes before its switch.
   */
  readonly decode: (bytes: Uint8Array) => (state: State) => void
}

/** The database files of all nodes of a cluster. A directory is created when it is first used. */
export class DatabaseDisk {
  private readonly directories = new Map<string, Directory>()
  private readonly options: Options

  constructor(options: Options) {
    this.options = options
  }

  directory(name: string): Directory {
    const directory = this.directories.get(name) ?? new Directory(name, this.options)
    this.directories.set(name, directory)
    return directory
  }

  databasePort<State>(format: Format<State>): DatabasePort<State> {
    return { open: (name) => open(this.directory(name), format) }
  }
}

interface Commit {
  readonly bytes: Uint8Array
  readonly position: Uint8Array
}

/** The time from opening the files of a directory to closing them. */
interface Session {
  /** Once a flush has failed, later flushes of this session make nothing durable. */
  hasFlushFailed: boolean
  /** The running operation, if any, during which the node must not apply commands, commit or install. */
  exclusiveOperation: "afterCommit" | "an installation" | undefined
}

/** The most that each step takes in addition to the disk's latency, when `flakiness` makes it slow. */
const maxDelayMillis = { afterCommit: 200, flush: 500, pin: 300, copy: 1_200, install: 1_000 }

/**
 * The probability that a commit is the operation that fails after `failsNext` has been set. Commits are so
 * frequent that they would otherwise take nearly all requested failures.
 */
const commitFailureProbability = 0.2

/** The probability that a read of a copy is cut to a random length, as the port allows. */
const shortReadProbability = 0.1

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
  pendingInstall: Commit | undefined
  /** The session that has the files open. The operations of any earlier session fail. */
  session: Session | undefined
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

  hang(isHanging: boolean): void {
    this.isHanging = isHanging
    if (isHanging) this.hangLatch.closeUnsafe()
    else this.hangLatch.openUnsafe()
  }

  repair(): void {
    this.hang(false)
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
    if (this.session !== session) return this.error(operation, "the files are closed")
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

/** Opens the files of a directory until the Scope closes. */
const open = Effect.fnUntraced(function* <State>(
  directory: Directory,
  format: Format<State>
): Effect.fn.Return<Files<State>, StorageError, Scope.Scope> {
  const session: Session = { hasFlushFailed: false, exclusiveOperation: undefined }
  const recovered = yield* Effect.acquireRelease(
    Effect.suspend(() => {
      if (!directory.hasPower) return Effect.fail(directory.error("open", "the machine lost power"))
      if (directory.session !== undefined) directory.options.onMisuse(`${directory.name} was opened twice`)
      directory.session = session
      // The port requires `open` to make the commit that it finds durable.
      directory.commits = directory.commits.slice(-1)
      return Effect.succeed(directory.commits[0])
    }),
    () =>
      Effect.sync(() => {
        // After a crash the session is already closed, and the files may be open in a new one.
        if (directory.session === session) directory.close()
      })
  )
  if (recovered !== undefined) directory.options.onEvent("statesRecovered")
  return filesOf(directory, session, format, recovered)
})

/** The open files of one session. `recovered` is the commit that `open` has found, if any. */
const filesOf = <State>(
  directory: Directory,
  session: Session,
  format: Format<State>,
  recovered: Commit | undefined
): Files<State> => {
  const { rng, options } = directory
  const { onEvent } = options
  const reportMisuse = (what: string) => options.onMisuse(`${directory.name}: ${what}`)
  /**
   * Reports `what` if an exclusive operation is running. Calls after the end of the session are not reported.
   */
  const expectIdle = (what: string) => {
    if (session.exclusiveOperation !== undefined && directory.session === session)
      reportMisuse(`${what} during ${session.exclusiveOperation}`)
  }
  const endExclusiveOperation = Effect.sync(() => {
    session.exclusiveOperation = undefined
  })
  /**
   * Runs `perform` unless the operation fails. The decision and `perform` are one synchronous step, so that
   * no crash can come between them.
   */
  const attempt = <A>(operation: string, perform: () => A, failureProbability?: number) =>
    Effect.suspend(() => {
      const failure = directory.drawFailure(session, operation, failureProbability)
      return failure === undefined ? Effect.succeed(perform()) : Effect.fail(failure)
    })

  const state = format.initial(() => expectIdle("a command"))
  if (recovered !== undefined) format.decode(recovered.bytes)(state)
  /** The newest commit that this session has recovered, made or installed, whether or not it is durable. */
  let lastCommit = recovered

  const copyOf = ({ bytes, position }: Commit, isOpen: () => boolean): Copy => ({
    position,
    sizeBytes: bytes.byteLength,
    read: (offset, maxBytes) =>
      Effect.suspend(() => {
        if (!isOpen()) reportMisuse("a copy was read after its Scope had closed")
        if (offset >= bytes.byteLength)
          reportMisuse(`a copy of ${bytes.byteLength} bytes was read at ${offset}`)
        const length = rng.happens(shortReadProbability) ? rng.within([1, maxBytes]) : maxBytes
        return attempt("read", () => bytes.subarray(offset, offset + length))
      })
  })

  const expectCommit = (operation: string) =>
    Effect.suspend(() => {
      if (lastCommit !== undefined) return Effect.void
      reportMisuse(`${operation} before the first commit`)
      return Effect.fail(directory.error(operation, "there is no commit"))
    })

  /**
   * Makes a commit durable, by dropping the earlier ones to which a power failure could go back. It does
   * nothing if a later flush or an installation has already dropped this commit.
   */
  const makeDurable = (commit: Commit | undefined): void => {
    const index = directory.commits.indexOf(commit)
    if (index > 0) directory.commits.splice(0, index)
  }

  const markFlushFailed = Effect.sync(() => {
    session.hasFlushFailed = true
  })

  return {
    state,
    recovered: recovered?.position,
    sizeBytes: () => lastCommit?.bytes.byteLength ?? 0,
    commit: (position) => {
      expectIdle("a commit")
      const failure = directory.drawFailure(session, "commit")
      if (failure !== undefined) throw failure
      lastCommit = { bytes: format.encode(state), position }
      directory.commits.push(lastCommit)
    },
    // Sometimes holds up the node, as a real database does while its write-ahead log is too large.
    afterCommit: Effect.suspend(() => {
      if (!rng.happens(directory.flakiness)) return Effect.void
      session.exclusiveOperation = "afterCommit"
      return Effect.ensuring(directory.wait(maxDelayMillis.afterCommit), endExclusiveOperation)
    }),
    flush: Effect.gen(function* () {
      // Commits that are made while the flush runs do not become durable.
      const commitAtStart = lastCommit
      yield* directory.wait(maxDelayMillis.flush)
      yield* attempt("flush", () => {
        if (!session.hasFlushFailed) makeDurable(commitAtStart)
        onEvent("statesFlushed")
      }).pipe(Effect.tapError(() => markFlushFailed))
    }),
    export: Effect.fnUntraced(function* (onPinned) {
      yield* expectCommit("export")
      // The node must not commit until `onPinned` has run. If it commits during this wait, the copy has that
      // later commit.
      yield* directory.wait(maxDelayMillis.pin)
      const pinned = lastCommit!
      yield* onPinned
      yield* directory.wait(maxDelayMillis.copy)
      const copied = yield* attempt("export", () => pinned, directory.flakiness)
      onEvent("statesCopied")
      let isOpen = true
      yield* Effect.addFinalizer(() =>
        Effect.sync(() => {
          isOpen = false
        })
      )
      return copyOf(copied, () => isOpen)
    }),
    install: Effect.fnUntraced(
      function* (chunks, position) {
        expectIdle("an installation")
        session.exclusiveOperation = "an installation"
        const commit = { bytes: Bytes.concat(yield* Stream.runCollect(chunks)), position }
        const replaceContents = yield* Effect.try({
          try: () => format.decode(commit.bytes),
          catch: (cause) => directory.error("install", ErrorText.messageOf(cause))
        })
        // From here until the switch, a crash leaves either state.
        yield* attempt("install", () => {
          directory.pendingInstall = commit
        })
        yield* directory.wait(maxDelayMillis.install)
        if (directory.session !== session) return yield* directory.error("install", "the files are closed")
        const switchToNewState = () => {
          session.exclusiveOperation = undefined
          replaceContents(state)
          lastCommit = commit
          // If the session has ended meanwhile, `close` has already decided which state the files keep.
          if (directory.session !== session) return
          directory.commits = [commit]
          directory.pendingInstall = undefined
          onEvent("statesInstalled")
        }
        return switchToNewState
      },
      Effect.onError(() => endExclusiveOperation)
    )
  }
}
