/** Lets the commands of one socket wait in the port's `RequestQueue`, and tells that queue how they end. */
import type { EndRequest, RequestQueue, WaitingRequest } from "@effect-raft/transport-tcp/unstable"

type RequestId = string | number

/** A larger command starts at once: most of its cost is spent by now, and the limits of its caller must count its memory. */
const maxWaitingBytes = 16 * 1024

export type SocketQueue = ReturnType<typeof make>

/** Without a `queue`, as on a server other than `WebServer`, no command waits. */
export const make = (queue: RequestQueue | undefined, maxCommands: number) => {
  /** The commands in the queue, and those that it has started, until they end. */
  const commands = new Map<RequestId, EndRequest>()
  const waiting = new Set<RequestId>()

  const end = (id: RequestId, outcome: Parameters<EndRequest>[0]) => {
    commands.get(id)?.(outcome)
    commands.delete(id)
    waiting.delete(id)
  }

  return {
    has: (id: RequestId) => commands.has(id),
    isWaiting: (id: RequestId) => waiting.has(id),
    isFull: () => commands.size >= maxCommands,
    /**
     * No command starts at once, because that would use up the time slice in which sockets are read. The other commands would
     * then wait unread, in front of the frames that cancel them.
     */
    mustWait: (bytes: number) => queue !== undefined && bytes <= maxWaitingBytes,
    /** Returns `false` if the port's queue refuses it. */
    add: (id: RequestId, request: WaitingRequest): boolean => {
      const start: WaitingRequest["start"] = (waitedMillis) => {
        waiting.delete(id)
        request.start(waitedMillis)
      }
      const endRequest = queue?.add({ start, refuse: request.refuse })
      if (endRequest === undefined) return false
      commands.set(id, endRequest)
      waiting.add(id)
      return true
    },
    end,
    close: () => {
      for (const id of commands.keys()) end(id, "abandoned")
    }
  }
}
