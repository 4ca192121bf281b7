/**
 * The commands and one-time queries of a socket, from their arrival until their end. Each waits in one of the
 * port's queues, and tells that queue how it ends.
 *
 * A page sends its commands without waiting for replies. Their order is kept here: a command that `follows`
 * another one enters the port's queue only when that one has run. After any other result it is skipped, and
 * so are all behind it. Even a final refusal skips them, because its reply may be lost. The page would then
 * retry the refused command, which could succeed after its successors.
 */
import type { EndRequest, PortQueues } from "@effect-raft/transport-tcp/unstable"
import type { ApiError } from "../ApiError.ts"
import * as Errors from "./Errors.ts"
import * as Rpcs from "./Rpcs.ts"

type RequestId = string | number

/** How many commands a socket may have, and as many one-time queries. */
export const maxCalls = 256

const maxKeyLength = 255

/** `null` stands for an invalid key, which could be large and must not stay in memory. */
export const toKey = (key: unknown) =>
  key === undefined || (typeof key === "string" && key.length <= maxKeyLength) ? key : null

const skipped = Errors.make(
  Rpcs.skippedStatus,
  "The previous command did not run, so this one was not started."
)

export interface Call {
  readonly id: RequestId
  readonly kind: keyof PortQueues
  readonly bytes: number
  readonly key: ReturnType<typeof toKey>
  readonly follows: ReturnType<typeof toKey>
  readonly start: () => void
  /** Must lead to a call of `end`. */
  readonly refuse: (error: ApiError) => void
  /** Called once, when the call has started, or has ended without starting. */
  readonly release: () => void
}

/** What a command needs to know of the one before it. */
interface Link {
  readonly key: string | undefined
  /** `undefined` until it has ended. */
  hasRun?: boolean
  onEnd?: (() => void) | undefined
}

interface Entry {
  readonly kind: Call["kind"]
  readonly release: Call["release"]
  readonly link: Link
  isStarted: boolean
  endRequest?: EndRequest | undefined
}

export type SocketQueue = ReturnType<typeof make>

/** Without `queues`, as on a server other than `WebServer`, a call waits only for the command before it. */
export const make = (queues: PortQueues | undefined) => {
  const entries = new Map<RequestId, Entry>()
  const counts = { reads: 0, writes: 0 }
  let lastCommand: Link | undefined

  const enter = (call: Call, entry: Entry): void => {
    const start = () => {
      entry.isStarted = true
      call.start()
      call.release()
    }
    // A large call starts at once: most of its cost is spent by now, and the limits of its caller must count
    // its memory.
    if (queues === undefined || call.bytes > Rpcs.maxWaitingBytes) return start()
    // No other call does, because that would use up the time slice in which sockets are read. The calls
    // behind it would then wait unread, in front of the frames that cancel them.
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
    if (previous?.key !== follows || bytes > Rpcs.maxWaitingBytes) return call.refuse(skipped)
    const proceed = () => {
      if (entries.get(id) !== entry) return
      if (previous.hasRun) enter(call, entry)
      else call.refuse(skipped)
    }
    if (previous.hasRun === undefined) previous.onEnd = proceed
    else proceed()
  }

  const end = (id: RequestId, outcome: Parameters<EndRequest>[0], hasRun = false): void => {
    const entry = entries.get(id)
    if (entry === undefined) return
    entries.delete(id)
    counts[entry.kind]--
    if (!entry.isStarted) entry.release()
    entry.endRequest?.(outcome)
    entry.link.hasRun = hasRun
    entry.link.onEnd?.()
    // Otherwise a running command would keep a whole chain of cancelled ones in memory.
    entry.link.onEnd = undefined
  }

  return {
    has: (id: RequestId) => entries.has(id),
    isWaiting: (id: RequestId) => entries.get(id)?.isStarted === false,
    isFull: (kind: Call["kind"]) => counts[kind] >= maxCalls,
    add,
    end,
    close: () => {
      for (const { endRequest, isStarted, release } of entries.values()) {
        if (!isStarted) release()
        endRequest?.("abandoned")
      }
      entries.clear()
    }
  }
}
