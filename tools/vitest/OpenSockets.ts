/**
 * Fails a test file that leaves a socket or a server open. The files of a worker share one process, and some
 * tests wait until it has no sockets. Without this check they would fail instead, and only in some orders.
 */
import { afterAll, vi } from "vitest"

const countOpen = () => process.getActiveResourcesInfo().filter((name) => name.startsWith("TCP")).length

const before = countOpen()

const checkClosed = () => {
  const left = countOpen() - before
  if (left > 0)
    throw new Error(`This file has left ${left} sockets or servers open. Close them in a finalizer`)
}

afterAll(() => vi.waitFor(checkClosed, { timeout: 60_000, interval: 10 }))
