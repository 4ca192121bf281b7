/**
 * Limits the number of connections at a port. Each connection counts against the number of files that the
 * system lets the process open, and a node that has reached that limit cannot open its log.
 *
 * {@link maxConnections} derives a port's default limit from the open file limit. {@link makeSlots} enforces
 * a limit, for `Listener` and for the web server: each connection takes a _slot_, and when none is free, an
 * idle connection is _evicted_ (closed) to make room.
 */
import * as Fs from "node:fs"

/**
 * Finds the open file limit in the text of `/proc/self/limits`. Returns infinity if it is "unlimited" or
 * missing. This reads the soft limit, which Node has already raised to the hard limit.
 */
export const limitIn = (limits: string): number => {
  const softLimit = /^Max open files +(\d+)/m.exec(limits)?.[1]
  return softLimit === undefined ? Number.POSITIVE_INFINITY : Number(softLimit)
}

/** The open file limit of this process, or infinity on a system without `/proc`. */
const readOpenFileLimit = (): number => {
  try {
    return limitIn(Fs.readFileSync("/proc/self/limits", "utf8"))
  } catch {
    return Number.POSITIVE_INFINITY
  }
}

/**
 * For each kind of port, the fraction of the open file limit that it may use, and a cap that applies however
 * high that limit is. `clients` applies separately to each of three ports: those for native clients, the HTTP
 * API and etcd.
 *
 * When the ports for the web, peers, native clients and the HTTP API are all full, a little over a quarter of
 * the limit remains for the node's own files and outgoing connections. etcd's port takes another eighth, so
 * only a small fraction is left for the port of a workflow runner.
 */
const allowances = {
  web: { cap: 20_000, fraction: 1 / 3 },
  clients: { cap: 10_000, fraction: 1 / 8 },
  runners: { cap: 10_000, fraction: 1 / 32 },
  peers: { cap: 1024, fraction: 1 / 8 }
} as const

/**
 * How many connections a port accepts by default: a fraction of the process's open file limit, but at least
 * one.
 *
 * @since 0.1.0
 * @category functions
 */
export const maxConnections = (
  connectionsFrom: keyof typeof allowances,
  openFileLimit: number = readOpenFileLimit()
): number => {
  const { cap, fraction } = allowances[connectionsFrom]
  return Math.min(cap, Math.max(1, Math.floor(openFileLimit * fraction)))
}

/**
 * A connection's claim to one of the `maxConnections` of its port.
 *
 * A new connection counts as idle, so that sockets which never complete a handshake cannot keep others out.
 * Once the protocol has accepted the connection, it replaces `isIdle` with its own rule. It may replace
 * `evict` too, for example to notify the client first.
 *
 * @since 0.1.0
 * @category models
 */
export interface Slot {
  /** Whether the connection may be evicted now. */
  isIdle: () => boolean
  /** Called when the slot has been given to a new connection. It must close this connection soon. */
  evict: () => void
  /**
   * Records that the connection is in use now. The idle connection that was used least recently is evicted
   * first.
   */
  readonly touch: () => void
  /**
   * Whether the connection is over the limit, and was let in so that the protocol can tell the client why it
   * is refused. This happens only with the option `acceptsExcess`.
   */
  readonly isExcess: boolean
}

interface TrackedSlot extends Slot {
  /** The value of `useCount` when the slot was taken or last touched. */
  lastUse: number
}

interface SlotOptions {
  /** Whether a connection for which there is no room gets a slot with `isExcess`, instead of none. */
  readonly acceptsExcess?: boolean | undefined
  /** Who connects to this port, as named in warnings. */
  readonly connectionsFrom: string
  readonly maxConnections: number
}

/**
 * Keeps the number of connections at one port within its limit. Call `take` for each new connection, and
 * `release` when it has ended. `warn` is called whenever a connection is evicted or finds no room.
 *
 * @since 0.1.0
 * @category constructors
 */
export const makeSlots = (
  { acceptsExcess, connectionsFrom, maxConnections }: SlotOptions,
  warn: (message: string) => void
) => {
  /** The slots that count against the limit. Those of excess and evicted connections don't. */
  const slots = new Set<TrackedSlot>()
  /** Counts the uses of all connections. This puts them in order, and is cheaper than reading a clock. */
  let useCount = 0
  const limitReached = `the limit of ${maxConnections} connections has been reached for ${connectionsFrom}`
  const warnOfLimit = (host: string | undefined) => warn(`Closed a connection from ${host}: ${limitReached}`)

  /**
   * Evicts the idle connection that was used least recently, and frees its slot without waiting for it to
   * close. Returns `false` if no connection is idle.
   */
  const evictIdlest = (): boolean => {
    let idlest: TrackedSlot | undefined
    for (const slot of slots) {
      const isOlder = idlest === undefined || slot.lastUse < idlest.lastUse
      if (isOlder && slot.isIdle()) idlest = slot
    }
    if (idlest === undefined) return false
    slots.delete(idlest)
    idlest.evict()
    warn(`Closed an idle connection to make room for a new one: ${limitReached}`)
    return true
  }

  /**
   * Returns a slot for a new connection from `host`, or `undefined` if the caller must close the connection.
   * `evict` becomes the slot's initial way of closing it.
   */
  const take = (host: string | undefined, evict: () => void): Slot | undefined => {
    let hasRoom = slots.size < maxConnections
    if (!hasRoom) hasRoom = evictIdlest()
    if (!hasRoom) {
      warnOfLimit(host)
      if (acceptsExcess !== true) return undefined
    }
    useCount += 1
    const slot: TrackedSlot = {
      lastUse: useCount,
      isExcess: !hasRoom,
      isIdle: () => true,
      evict,
      touch: () => {
        useCount += 1
        slot.lastUse = useCount
      }
    }
    if (hasRoom) slots.add(slot)
    return slot
  }

  const release = (slot: Slot): void => {
    slots.delete(slot as TrackedSlot)
  }

  return { warnOfLimit, take, release }
}
