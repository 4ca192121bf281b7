/**
 * Limits connections by the number of files that the system lets the process open. Each connection counts as
 * a file, and a node that has reached the limit cannot open its log.
 */
import * as Fs from "node:fs"

/**
 * The limit in the text of `/proc/self/limits`; infinite if it has none. Node raises the soft limit to the
 * hard limit itself.
 */
export const limitIn = (limits: string): number =>
  Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY)

/** The limit of this process; infinite where `/proc` does not exist. */
const limitOfProcess = (): number => {
  try {
    return limitIn(Fs.readFileSync("/proc/self/limits", "utf8"))
  } catch {
    return Number.POSITIVE_INFINITY
  }
}

/**
 * How many connections a port accepts: a third of the limit for the web, and an eighth each for peers, native
 * clients and the admin API. When all four are full, about a quarter remains for the node's own files and
 * connections. etcd's port takes another eighth, so only a small share is left for a runner.
 *
 * @since 0.1.0
 * @category functions
 */
export const maxConnections = (
  connectionsFrom: keyof typeof shares,
  limit: number = limitOfProcess()
): number => {
  const { most, share } = shares[connectionsFrom]
  return Math.min(most, Math.max(1, Math.floor(limit * share)))
}

const shares = {
  web: { most: 20_000, share: 1 / 3 },
  clients: { most: 10_000, share: 1 / 8 },
  runners: { most: 10_000, share: 1 / 32 },
  peers: { most: 1024, share: 1 / 8 }
} as const

/**
 * A connection's place among the listener's `maxConnections`. It starts out idle, and eviction interrupts its
 * handler, so that sockets which never complete a handshake cannot keep others out. The handler replaces
 * these functions.
 *
 * @since 0.1.0
 * @category models
 */
export interface Slot {
  isIdle: () => boolean
  /** Must close the connection soon. */
  evict: () => void
  /** Records that the connection is in use now. */
  readonly touch: () => void
  /** Whether the connection is over the limit: see `acceptsExcess`. */
  readonly isExcess: boolean
}

/**
 * Keeps the number of connections at one port within its limit. The options are those of a listener.
 *
 * @since 0.1.0
 * @category constructors
 */
export const makeSlots = (
  {
    acceptsExcess,
    connectionsFrom,
    maxConnections
  }: {
    readonly acceptsExcess?: boolean | undefined
    readonly connectionsFrom: string
    readonly maxConnections: number
  },
  warn: (message: string) => void
) => {
  const slots = new Set<Slot & { lastUse: number }>()
  /** Orders the uses of all connections, which is cheaper than reading a clock. */
  let uses = 0
  const limitReached = `the limit of ${maxConnections} connections has been reached for ${connectionsFrom}`
  const warnOfLimit = (host: string | undefined) => warn(`Closed a connection from ${host}: ${limitReached}`)

  /** Returns `false` if no connection is idle. */
  const evictIdlest = (): boolean => {
    let idlest: (Slot & { lastUse: number }) | undefined
    for (const slot of slots) if (slot.lastUse < (idlest?.lastUse ?? Infinity) && slot.isIdle()) idlest = slot
    if (idlest === undefined) return false
    slots.delete(idlest)
    idlest.evict()
    warn(`Closed an idle connection to make room for a new one: ${limitReached}`)
    return true
  }

  return {
    warnOfLimit,
    /** `undefined` if the connection must be closed. */
    take: (host: string | undefined, evict: () => void): Slot | undefined => {
      const isExcess = slots.size >= maxConnections && !evictIdlest()
      if (isExcess) warnOfLimit(host)
      if (isExcess && acceptsExcess !== true) return undefined
      const slot = {
        lastUse: ++uses,
        isExcess,
        isIdle: () => true,
        evict,
        touch: () => void (slot.lastUse = ++uses)
      }
      if (!isExcess) slots.add(slot)
      return slot
    },
    release: (slot: Slot): void => void slots.delete(slot as Slot & { lastUse: number })
  }
}
