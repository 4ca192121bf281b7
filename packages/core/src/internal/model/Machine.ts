/**
 * The interface of a replicated state machine, as a node uses it. The module `StateMachine` makes one from a
 * definition (see machine/Compiler).
 */
import type * as Effect from "effect/Effect"
import type { BinaryCodec } from "../../BinaryCodec.ts"
import type { Caller } from "../../Caller.ts"
import type { Migrations, OnDisk } from "../../OnDisk.ts"
import type { RaftErrorReason } from "../../RaftError.ts"
import type { ApplyMeta } from "./ApplyMeta.ts"
import type { AppliedState } from "./AppliedState.ts"
import type { LogIndex } from "./LogIndex.ts"
import type { MachineId } from "./MachineId.ts"
import type { Signature } from "./Signature.ts"
import type * as StateDigest from "./StateDigest.ts"

/**
 * The error that `apply` throws when a command has failed and the state is unchanged. The caller gets the message,
 * and the cluster continues. Any other error of `apply` stops every node, because the state may be partially updated.
 */
export class CommandDefect extends Error {
  constructor(cause: unknown) {
    super(cause instanceof Error ? cause.message : String(cause), { cause })
    this.name = "CommandDefect"
  }
}

/** The error that `apply` throws when a handler has changed a mutable state, but has returned no valid result. */
export class MissingReply extends CommandDefect {}

/** Whether the stack or the memory of this process is exhausted. Another node may have more, so this is no {@link CommandDefect}. */
export const isShortage = (cause: unknown): cause is RangeError =>
  // No regular expression: near the end of the stack, compiling one throws a SyntaxError.
  cause instanceof RangeError &&
  (cause.message.includes("call stack") || cause.message.toLowerCase().includes("allocation failed"))

/** A command or query as a value. */
export interface Tagged {
  readonly _tag: string
  /** The client on whose behalf a node has proposed a command. */
  readonly "~caller"?: Caller
}

/** A success or an error of a method. */
export interface Exit {
  readonly isError: boolean
  readonly value: unknown
}

/** The result of a command. It is encoded only for a caller or a session, so followers usually drop it. */
export interface CommandResult extends Exit {
  readonly tag: string
  /** The version whose handler returned it, and whose Schemas encode it. */
  readonly version: number
}

/** A running copy of a state machine. Used by one fiber. All functions are synchronous. */
export interface Instance {
  /**
   * Applies one command. Throws only {@link CommandDefect}; an error on one node occurs on all nodes.
   */
  readonly apply: (command: Tagged, meta: ApplyMeta) => CommandResult

  /** Called before each entry is applied, also before one without a command. */
  readonly onEntry: (index: LogIndex) => void

  /** The current state for reads, which must neither modify nor keep it. */
  readonly view: () => AppliedState

  /**
   * Returns the current state in chunks. Must be cheap to call, and later commands must not change the chunks, even
   * if they are consumed later. They are consumed at most once.
   */
  readonly snapshot: () => Iterable<Uint8Array>
  /**
   * Begins to replace the state with the chunks of a `snapshot`. The current state remains in use until the new one is
   * complete, which may never happen.
   */
  readonly restore: (origin: SnapshotOrigin) => Restoration

  /** Converts the state when the group changes to a newer version. A state on disk is already migrated. */
  readonly upgrade: (from: number, to: number) => void

  /** For a machine with `onDisk`: continues with the state of its files, which is that of `origin`. */
  readonly adopt: (state: unknown, origin: SnapshotOrigin) => void

  /** Computes a digest of the current state, which nodes compare. Later commands must not change it. */
  readonly digest: () => StateDigest.Steps

  /**
   * Opens a stream of items for a remote client. Throws if the request is invalid.
   *
   * After a lost connection the client subscribes again at any node, with a request that says which items it has seen.
   * This node may not have applied those yet: then the subscription has no item until it has.
   */
  readonly subscribe: Subscribe

  readonly liveQueries: LiveQueries
}

/** The queries that are followed through `changes`. */
export interface LiveQueries {
  /**
   * Follows an encoded query; throws if it is invalid. `next` returns the current answer unless that equals the one
   * before, and throws if the query does or the caller may not ask it. `onReady` is as in {@link Subscribe}.
   */
  readonly follow: (
    query: Uint8Array,
    caller: Caller | undefined,
    onReady: () => void
  ) => Subscription<LiveAnswer>
  /** The fiber that runs the queries again after a change, each through `read`. It ends when that fails. */
  readonly run: (read: <A>(f: () => A) => Effect.Effect<A, RaftErrorReason>) => Effect.Effect<void>
  /** The machine was removed, so `read` fails from now on. */
  readonly onRemoved: () => void
}

/** An encoded answer, which has held since the entry at `index` or longer. */
export interface LiveAnswer {
  readonly index: number
  readonly bytes: Uint8Array
}

/**
 * Opens a {@link Subscription}. `onReady` says that `next` may return an item again. It returns immediately and may be
 * called at any time, also while a command is applied.
 */
export type Subscribe = (request: Uint8Array, onReady: () => void) => Subscription

/** A stream of items for one remote client. It continues when the state is restored from a snapshot. */
export interface Subscription<Item = Uint8Array> {
  /**
   * The next item, or `undefined` if there is none now. It is called after `subscribe`, after each item, after each
   * `onReady`, and every 10 seconds, so that a stream without items can report its progress. Must be fast. The bytes must
   * not be modified afterwards, and several subscriptions may return the same ones. If it throws, the stream ends with
   * that message, for example because the next item is no longer stored.
   */
  readonly next: () => Item | undefined
  /** The stream has ended. Called once; nothing is called after it. */
  readonly close: () => void
}

/** Where a snapshot was taken: after the entry at `index`, with this version of the state machine. */
export interface SnapshotOrigin {
  readonly index: number
  readonly version: number
}

/** A state that is being restored from a snapshot. Only the last one that was begun is used. */
export interface Restoration {
  /**
   * Adds the next chunk, which may have any size. Its bytes are never modified, so they may be kept. Should take at
   * most a few milliseconds.
   */
  readonly add: (chunk: Uint8Array) => void

  /** For an `add` that only queues its chunk: decodes for a few milliseconds, and returns whether more is queued. */
  readonly step?: (() => boolean) | undefined

  /** Replaces the state. Throws, and leaves the state unchanged, if the snapshot is invalid. */
  readonly finish: () => void
}

/** Restores an instance from a complete snapshot. */
export const restoreFrom = (
  instance: Pick<Instance, "restore">,
  chunks: Iterable<Uint8Array>,
  origin: SnapshotOrigin = { index: 0, version: 0 }
): void => {
  const restoring = instance.restore(origin)
  for (const chunk of chunks) restoring.add(chunk)
  restoring.finish()
}

/** A state machine: its name, the codecs of its commands and replies, and how to create a copy. */
export interface Machine {
  /**
   * The name in errors, metrics, snapshots and handshakes. It must never change.
   */
  readonly name: string
  /** Stands for the name in log entries. */
  readonly id: MachineId
  /** `encode` does not check that the bytes can be decoded. The node does, before they reach the log. */
  readonly command: BinaryCodec<Tagged>
  readonly query: BinaryCodec<Tagged>
  /** Throws if the result does not match its Schema. */
  readonly encodeReply: (result: CommandResult) => Uint8Array
  /** The highest version that this binary supports, together with all from `firstVersion` on. */
  readonly version: number
  /** 0, unless the classes of earlier versions were deleted. */
  readonly firstVersion: number
  /** The Schemas of each version, which must never change; `null` for a deleted one. */
  readonly signatures: () => ReadonlyArray<Signature | null>
  /**
   * The version that introduced a command. Until the group runs this version, the command is refused,
   * because older binaries cannot decode it.
   */
  readonly sinceVersion: (command: Tagged) => number
  /**
   * Decodes a command for `apply` as the binary of this version does. After version 0 it throws `CommandDefect`, because an
   * earlier version may have accepted the bytes. Default: `command.decode`.
   */
  readonly decodeAt?: (version: number, bytes: Uint8Array) => Tagged
  /**
   * Throws if the version that the group runs cannot apply a command that the newest one has decoded from `bytes`, which
   * keeps it out of the log. Returns whether the newest version's `apply` can take that `command`. Absent in version 0.
   */
  readonly checkAt?: (version: number, command: Tagged, bytes: Uint8Array) => boolean
  readonly make: () => Instance
  /** The files in which a node with a directory keeps the state. Its copy then gets that state through `adopt`. */
  readonly onDisk?: OnDisk<unknown> | undefined
  readonly migrations?: Migrations<unknown> | undefined
  readonly usedBytes?: OnDisk<unknown>["usedBytes"] | undefined
  /** Whether the alarm of the heap applies to it. */
  readonly hasMemoryQuota?: boolean
  readonly scrub?: OnDisk<unknown>["scrub"] | undefined
  /** Throws if this process cannot run the machine. A node calls it before it starts. */
  readonly validate?: (() => void) | undefined
  /** Encodes a command or job of this version for the schedule. Throws if there is none of that name, or the payload is invalid. */
  readonly encodeItem: (
    version: number,
    name: string,
    payload: unknown
  ) => { readonly isJob: boolean; readonly bytes: Uint8Array }
  /** Throws if this version could not run an item. */
  readonly checkItem: (version: number, isJob: boolean, bytes: Uint8Array) => void
  /** Decodes a job for the handlers of the newest version. Throws if they do not accept it. */
  readonly decodeJob: (bytes: Uint8Array) => Tagged
  /** The name of an item's command or job. */
  readonly nameItem: (isJob: boolean, bytes: Uint8Array) => string
  /** Answers an encoded query; throws if it is invalid. */
  readonly ask: (applied: AppliedState, query: Uint8Array, caller?: Caller) => Uint8Array
  /** Absent if every client may do everything: there is no `authorize`, and no command needs a `role`. */
  readonly guard?: Guard | undefined
  /**
   * If so, the commands and the requests for streams of a client begin with a `CallerHeader`, and `ask` and subscriptions
   * throw `AccessDenied`.
   */
  readonly hasAuthorize: boolean
}

/** A machine writes the names of itself and of each handler here before it calls that, for the warning about a slow one. */
export const lastHandler: { machine: string; name: string | undefined } = { machine: "", name: undefined }

/** The call that `authorize` gets when a client opens, renews or closes a session. */
export const sessionCall = { _tag: "~Session" } as const

/**
 * Why a caller may not propose a command or a {@link sessionCall}. It keeps denied commands out of the log; `apply` checks
 * again. `call` is evaluated only if it is needed.
 */
export type Guard = (applied: AppliedState, caller: Caller, call: () => Tagged) => RaftErrorReason | undefined
