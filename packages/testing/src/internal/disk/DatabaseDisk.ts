/**
 * Simulated files of databases (the module `DatabasePort` of the core), in memory and on the `Clock`.
 *
 * Simulates the worst behaviour that `DatabasePort` permits: a power failure keeps any commit since the last
 * flush, an installation without its switch leaves either state, a copy has the last commit before it is
 * pinned, and a flush after a failed one makes nothing durable. They also report a node that breaks its side
 * of the port.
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
  /** A node found a commit at startup. */
  | "statesRecovered"
  /** A crash or a failed flush lost commits. */
  | "statesRolledBack"
  | "statesFlushed"
  | "statesCopied"
  | "statesInstalled"
  /** A node stopped during an installation. */
  | "installsCutOff"
  /** A commit, flush, copy or installation reported an error. */
  | "stateFailures"

export interface Options {
  readonly seed: string
  /** The share of operations that take much longer, and of copies that fail, until `repair`. */
  readonly flakiness: number
  readonly onEvent: (event: StateEvent) => void
  /** Called with a description of a call that the port does not allow. */
  readonly onMisuse: (what: string) => void
}

/** What a state is to its files. */
export interface Format<State> {
  /** The state must call `beforeChange` before a command changes it. */
  readonly initial: (beforeChange: () => void) => State
  readonly encode: (state: State) => Uint8Array
  /** Throws if the bytes are invalid. The result replaces the contents of a state. */
  readonly decode: (bytes: Uint8Array) => (state: State) => void
}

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

/** Files that are open. */
interface Session {
  /** The commits of this session cannot become durable any more. */
  hasFlushFailed: boolean
  /** What forbids commands and commits now. */
  waitsFor: "afterCommit" | "an installation" | undefined
}

/** The files of one node, which outlive it, and their faults. */
export class Directory {
  readonly name: string
  readonly options: Options
  readonly rng: Rng
  /** The durable commit, which is `undefined` for the initial state, and the later ones. */
  commits: Array<Commit | undefined> = [undefined]
  /** Written by an installation whose switch has not been called. */
  installed: Commit | undefined
  session: Session | undefined
  /**
   * False from a crash to the next start, so that a start that began before the crash cannot open the files.
   */
  hasPower = true
  latencyMillis = 0
  flakiness: number
  failsNext = false
  private isHanging = false
  private gate = Latch.makeUnsafe(true)

  constructor(name: string, options: Options) {
    this.name = name
    this.options = options
    this.flakiness = options.flakiness
    this.rng = makeRng(`${options.seed}/${name}`)
  }

  hang(isHanging: boolean): void {
    this.isHanging = isHanging
    if (isHanging) this.gate.closeUnsafe()
    else this.gate.openUnsafe()
  }

  repair(): void {
    this.hang(false)
    this.latencyMillis = 0
    this.flakiness = 0
    this.failsNext = false
  }

  crash(fate: Fate): void {
    this.close()
    if (fate === "Lost") this.losePower()
    this.hasPower = false
    const waiting = this.gate
    this.gate = Latch.makeUnsafe(!this.isHanging)
    waiting.openUnsafe()
  }

  wipe(): void {
    this.crash("Kept")
    this.commits = [undefined]
  }

  close(): void {
    if (this.session?.hasFlushFailed === true) this.losePower()
    this.session = undefined
    if (this.installed === undefined) return
    this.options.onEvent("installsCutOff")
    if (this.rng.happens(0.5)) this.commits = [this.installed]
    this.installed = undefined
  }

  /** The time of one operation; with bad luck up to `slowMillis` more. */
  wait(slowMillis: number): Effect.Effect<void> {
    return Effect.suspend(() => {
      const millis =
        this.latencyMillis + (this.rng.happens(this.flakiness) ? this.rng.within([1, slowMillis]) : 0)
      return Effect.andThen(this.gate.await, millis === 0 ? Effect.yieldNow : Effect.sleep(millis))
    })
  }

  /** Why this operation fails, if it does. */
  failureOf(session: Session, operation: string, probability = 0): StorageError | undefined {
    if (this.session !== session) return this.error(operation, "the files are closed")
    // Commits are so frequent that they would take nearly all requested failures.
    const isRequested = this.failsNext && (operation !== "commit" || this.rng.happens(0.2))
    if (!isRequested && !this.rng.happens(probability)) return undefined
    if (isRequested) this.failsNext = false
    this.options.onEvent("stateFailures")
    return this.error(operation, "the test requested a disk error")
  }

  error(operation: string, detail: string): StorageError {
    return new StorageError({ reason: new IoFailed({ operation, location: this.name, detail }) })
  }

  private losePower(): void {
    const last = this.commits.length - 1
    const kept = this.rng.happens(0.5) ? 0 : this.rng.within([0, last])
    if (kept < last) this.options.onEvent("statesRolledBack")
    this.commits = [this.commits[kept]]
  }
}

const open = Effect.fnUntraced(function* <State>(
  directory: Directory,
  format: Format<State>
): Effect.fn.Return<Files<State>, StorageError, Scope.Scope> {
  const session: Session = { hasFlushFailed: false, waitsFor: undefined }
  const found = yield* Effect.acquireRelease(
    Effect.suspend(() => {
      if (!directory.hasPower) return Effect.fail(directory.error("open", "the machine lost power"))
      if (directory.session !== undefined) directory.options.onMisuse(`${directory.name} was opened twice`)
      directory.session = session
      directory.commits = directory.commits.slice(-1)
      return Effect.succeed(directory.commits[0])
    }),
    () => Effect.sync(() => directory.session === session && directory.close())
  )
  if (found !== undefined) directory.options.onEvent("statesRecovered")
  return filesOf(directory, session, format, found)
})

const filesOf = <State>(
  directory: Directory,
  session: Session,
  format: Format<State>,
  found: Commit | undefined
): Files<State> => {
  const { rng, options } = directory
  const { onEvent } = options
  const misuse = (what: string) => options.onMisuse(`${directory.name}: ${what}`)
  const expectIdle = (what: string) => {
    if (session.waitsFor !== undefined && directory.session === session)
      misuse(`${what} during ${session.waitsFor}`)
  }
  /** Runs `f` in the same step as the check, so that no crash comes between them. */
  const attempt = <A>(operation: string, f: () => A, probability?: number) =>
    Effect.suspend(() => {
      const failure = directory.failureOf(session, operation, probability)
      return failure === undefined ? Effect.succeed(f()) : Effect.fail(failure)
    })

  const state = format.initial(() => expectIdle("a command"))
  let last = found
  if (found !== undefined) format.decode(found.bytes)(state)

  const copyOf = ({ bytes, position }: Commit, isOpen: () => boolean): Copy => ({
    position,
    sizeBytes: bytes.byteLength,
    read: (offset, maxBytes) =>
      Effect.suspend(() => {
        if (!isOpen()) misuse("a copy was read after its Scope had closed")
        if (offset >= bytes.byteLength) misuse(`a copy of ${bytes.byteLength} bytes was read at ${offset}`)
        const length = rng.happens(0.1) ? rng.within([1, maxBytes]) : maxBytes
        return attempt("read", () => bytes.subarray(offset, offset + length))
      })
  })

  const lastCommit = (operation: string) =>
    Effect.suspend(() => {
      if (last !== undefined) return Effect.succeed(last)
      misuse(`${operation} before the first commit`)
      return Effect.fail(directory.error(operation, "there is no commit"))
    })

  return {
    state,
    recovered: found?.position,
    sizeBytes: () => last?.bytes.byteLength ?? 0,
    commit: (position) => {
      expectIdle("a commit")
      const failure = directory.failureOf(session, "commit")
      if (failure !== undefined) throw failure
      last = { bytes: format.encode(state), position }
      directory.commits.push(last)
    },
    afterCommit: Effect.suspend(() => {
      if (!rng.happens(directory.flakiness)) return Effect.void
      session.waitsFor = "afterCommit"
      return Effect.ensuring(
        directory.wait(200),
        Effect.sync(() => (session.waitsFor = undefined))
      )
    }),
    flush: Effect.gen(function* () {
      const flushed = last
      yield* directory.wait(500)
      yield* attempt("flush", () => {
        if (!session.hasFlushFailed)
          directory.commits.splice(0, Math.max(0, directory.commits.indexOf(flushed)))
        onEvent("statesFlushed")
      }).pipe(Effect.tapError(() => Effect.sync(() => (session.hasFlushFailed = true))))
    }),
    export: Effect.fnUntraced(function* (onPinned) {
      yield* lastCommit("export")
      // A commit in this time would be in the copy.
      yield* directory.wait(300)
      const pinned = last!
      yield* onPinned
      yield* directory.wait(1_200)
      const copied = yield* attempt("export", () => pinned, directory.flakiness)
      onEvent("statesCopied")
      let isOpen = true
      yield* Effect.addFinalizer(() => Effect.sync(() => (isOpen = false)))
      return copyOf(copied, () => isOpen)
    }),
    install: Effect.fnUntraced(
      function* (chunks, position) {
        expectIdle("an installation")
        session.waitsFor = "an installation"
        const commit = { bytes: Bytes.concat(yield* Stream.runCollect(chunks)), position }
        const replace = yield* Effect.try({
          try: () => format.decode(commit.bytes),
          catch: (cause) => directory.error("install", ErrorText.messageOf(cause))
        })
        yield* attempt("install", () => (directory.installed = commit))
        yield* directory.wait(1_000)
        if (directory.session !== session) return yield* directory.error("install", "the files are closed")
        return () => {
          session.waitsFor = undefined
          replace(state)
          last = commit
          if (directory.session !== session) return
          directory.commits = [commit]
          directory.installed = undefined
          onEvent("statesInstalled")
        }
      },
      Effect.onError(() => Effect.sync(() => (session.waitsFor = undefined)))
    )
  }
}
