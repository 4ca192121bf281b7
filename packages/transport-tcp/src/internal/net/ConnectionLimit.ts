/**
 * Limits connections by the number of files that the system lets the process open. Each connection counts as a file,
 * and a node that has reached the limit cannot open its log.
 */
import * as Fs from "node:fs"

/**
 * The limit in the text of `/proc/self/limits`; infinite if it has none. Node raises the soft limit to the hard limit
 * itself.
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
 * How many connections a listener accepts: a quarter of the limit for each kind of clients and an eighth for peers.
 * More than a quarter remains for the node's own files and connections.
 *
 * @category functions
 * @since 0.1.0
 */
export const maxConnections = (
  connectionsFrom: "clients" | "peers",
  limit: number = limitOfProcess()
): number => {
  const { most, share } = shares[connectionsFrom]
  return Math.min(most, Math.max(1, Math.floor(limit * share)))
}

const shares = { clients: { most: 10_000, share: 1 / 4 }, peers: { most: 256, share: 1 / 8 } } as const
