/**
 * Tracks the commands and one-time queries of one WebSocket from their arrival until their end, and decides
 * when each starts. `SocketProtocol` makes one such queue for each socket. A call waits in one of the web
 * port's two queues (`PortQueues`), which all connections share, and which protect the process from
 * overload.
 *
 * A page sends its commands without waiting for replies, and this file keeps them in order. A command names
 * the key of the one that it `follows`, and enters the port's queue only when that one _has run_: when the
 * state machine has applied it, even if the result was a declared error. If the earlier command ends in any
 * other way, the later one is _skipped_, and so are all behind it. The page then sends them again.
 *
 * They are skipped even if the earlier command was refused for good. The reply with that refusal may be lost.
 * The page would then retry the refused command, which could succeed after its successors.
 */
import type { EndRequest, PortQueues } from "@effect-raft/transport-tcp/unstable"
import type { ApiError } from "../ApiError.ts"
import * as Errors from "./Errors.ts"
import * as Rpcs from "./Rpcs.ts"

type RequestId = string | number

/**
 * How many commands a socket may have waiting or running. It may have as many one-time queries in addition.
 */
export const maxCalls = 256

/** No valid idempotency key is longer. */
const maxKeyLength = 255

/**
 * Reads a key from a payload that has not been validated yet. Returns `undefined` if there is none. Anything
 * that cannot be a key becomes `null`, because it could be large, and must not stay in memory while its call
 * waits.
 */
export const toKey = (key: unknown) =>
  key === undefined || (typeof key === "string" && key.length <= maxKeyLength) ? key : null

const skipped = Errors.make(
  Rpcs.skippedStatus,
  "The previous command did not run, so this one was not started."
)

export interface Call {
  readonly id: RequestId
  /** `writes` for a command, and `reads` for a one-time query. */
  readonly kind: keyof PortQueues
  /** The size of its frame. */
  readonly bytes: number
  /** The idempotency key of a command. */
  readonly key: ReturnType<typeof toKey>
  /** The key of the command that must have run before this one. */
  readonly follows: ReturnType<typeof toKey>
  /** Runs the call. When it has ended, the queue must be told with `end`. */
  readonly start: () => void
  /** Answers the call with an error instead of running it. This too must lead to a call of `end`. */
  readonly refuse: (error: ApiError) => void
  /**
   * Frees what the call holds while it waits. Called once: after `start`, or when it ends without starting.
   */
  readonly release: () => void
}

/** What a command needs to know about the one before it. It remains after that one's `Entry` is removed. */
interface Link {
  readonly key: string | undefined
  /** Whether the command has run. It is `undefined` until the command has ended. */
  hasRun?: boolean
  /** Lets the next command proceed. It is set while that one waits for this one to end. */
  onEnd?: (() => void) | undefined
}

/** A call that is waiting or running. */
interface Entry {
  readonly kind: Call["kind"]
  readonly release: Call["release"]
  readonly link: Link
  isStarted: boolean
  /** Tells the port's queue how the call has ended. It is set once that queue has accepted the call. */
  endRequest?: EndRequest | undefined
}

export type SocketQueue = ReturnType<typeof make>

/**
 * An HTTP server other than `WebServer` has no `queues`. There, a command waits only for the one that it
 * follows.
 */
export const make = (queues: PortQueues | undefined) => {
  const entries = new Map<RequestId, Entry>()
  /** The number of `entries` of each kind. */
  const counts = { reads: 0, writes: 0 }
  /**
   * The command that arrived last, even if it has ended. It is the only one that the next command may follow.
   */
  let lastCommand: Link | undefined

  /** Passes a call to the port's queue, once it need not wait for another command. */
  const enter = (call: Call, entry: Entry): void => {
    const start = () => {
      entry.isStarted = true
      call.start()
      call.release()
    }
    // A large call starts at once. Receiving and parsing it was most of its cost, and its memory must count
    // towards its caller's limits for running calls.
    if (queues === undefined || call.bytes > Rpcs.maxWaitingBytes) return start()
    // Every other call is queued, even if the port could start it now. Starting it here would use up the time
    // slice in which sockets are read. The calls behind it would then wait unread, and so would the frames
    // that cancel them.
    const refuse = () => call.refuse(Errors.overloaded)
    entry.endRequest = queues[call.kind].add({ start, refuse })
    if (entry.endRequest === undefined) refuse()
  }

  const add = (call: Call): void => {
    const { bytes, follows, id, key, kind, release } = call
    const link = { key: key ?? undefined }
    const entry: Entry = { kind, release, link, isStarted: false }
    entries.set(id, entry)
    counts[kind]++
    if (kind === "reads") return enter(call, entry)

    const previous = lastCommand
    lastCommand = link
    if (follows === undefined) return enter(call, entry)
    // If it follows any command but the last one, we cannot know whether that one has run.
    if (previous?.key !== follows) return call.refuse(skipped)
    // A large command may not wait in the server. A page sends it only when it has no command to follow.
    if (bytes > Rpcs.maxWaitingBytes) return call.refuse(skipped)
    const proceed = () => {
      // The command may have been cancelled while it waited, and its id may have been used again.
      if (entries.get(id) !== entry) return
      if (previous.hasRun) enter(call, entry)
      else call.refuse(skipped)
    }
    if (previous.hasRun === undefined) previous.onEnd = proceed
    else proceed()
  }

  /**
   * Removes a call that was answered or cancelled, and starts or skips the command that follows it. Ignores
   * an unknown id, such as that of a live query.
   */
  const end = (id: RequestId, outcome: Parameters<EndRequest>[0], hasRun = false): void => {
    const entry = entries.get(id)
    if (entry === undefined) return
    entries.delete(id)
    counts[entry.kind]--
    if (!entry.isStarted) entry.release()
    entry.endRequest?.(outcome)
    entry.link.hasRun = hasRun
    entry.link.onEnd?.()
    // `onEnd` refers to the next command. If it stayed set, a running command could keep a whole chain of
    // cancelled ones in memory.
    entry.link.onEnd = undefined
  }

  return {
    has: (id: RequestId) => entries.has(id),
    isWaiting: (id: RequestId) => entries.get(id)?.isStarted === false,
    isFull: (kind: Call["kind"]) => counts[kind] >= maxCalls,
    add,
    end,
    /** Called when the socket has closed. The calls that are still waiting never start. */
    close: () => {
      for (const { endRequest, isStarted, release } of entries.values()) {
        if (!isStarted) release()
        endRequest?.("abandoned")
      }
      entries.clear()
    }
  }
}
