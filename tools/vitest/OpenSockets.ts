/**
 * A setup file for the `*.process.test.ts` files, which fails a file that leaves a TCP socket or server open.
 *
 * The files that a Vitest worker runs share one process, and some tests wait until that process has no
 * sockets. Without this check, a leak would fail one of those tests instead of the file that caused it, and
 * only if they happened to run after it.
 */
import { afterAll, vi } from "vitest"

const countOpen = () => process.getActiveResourcesInfo().filter((name) => name.startsWith("TCP")).length

/** Vitest runs a setup file before each test file, so a file is not blamed for the leaks of earlier ones. */
const openBefore = countOpen()

const checkClosed = () => {
  const leaked = countOpen() - openBefore
  if (leaked > 0)
    throw new Error(`This file has left ${leaked} sockets or servers open. Close them in a finalizer`)
}

// Sockets close asynchronously, so the check is repeated until it passes or times out.
afterAll(() => vi.waitFor(checkClosed, { timeout: 60_000, interval: 10 }))
