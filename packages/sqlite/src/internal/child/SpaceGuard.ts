/**
 * Kills the child process when a query is about to take the disk's reserve, with its temporary files or by
 * keeping the WAL from being reset. That frees the temporary files at once.
 *
 * A thread of the child does the watching. The child's main thread is inside the statement, and the node's
 * event loop can be busy for longer than a sort needs to fill the reserve.
 */

/** The child's last words, by which the node tells this end from a crash. */
export const lastWords = "the query has reached the disk's reserved space"

/** Even at 2 GB a second, a sort writes only 10 MB in this time. */
const intervalMillis = 5

const [starting, idle, watching] = [0, 1, 2]

const program = `
  const { path, state, floorBytes } = process.getBuiltinModule("node:worker_threads").workerData
  const fs = process.getBuiltinModule("node:fs")
  Atomics.store(state, 0, ${idle})
  Atomics.notify(state, 0)
  while (true) {
    Atomics.wait(state, 0, ${idle})
    if (Atomics.wait(state, 0, ${watching}, ${intervalMillis}) !== "timed-out") continue
    const { bavail, blocks, bsize } = fs.statfsSync(path)
    if (blocks === 0 || bavail * bsize >= floorBytes[0]) continue
    fs.writeSync(2, "\\nError: ${lastWords}\\n")
    process.kill(process.pid, "SIGKILL")
  }`

const state = new Int32Array(new SharedArrayBuffer(4))
const floorBytes = new Float64Array(new SharedArrayBuffer(8))

const setState = (next: number): void => {
  Atomics.store(state, 0, next)
  Atomics.notify(state, 0)
}

/**
 * Watches the disk of a database until {@link stop}. A child serves one directory, and only one for queries
 * needs the thread.
 */
export const watch = (database: string, leastFreeBytes: number): void => {
  if (Atomics.load(state, 0) === starting) {
    const { Worker } = process.getBuiltinModule("node:worker_threads")
    const path = process.getBuiltinModule("node:path").dirname(database)
    new Worker(program, { eval: true, execArgv: [], workerData: { path, state, floorBytes } }).unref()
    if (Atomics.wait(state, 0, starting, 10_000) === "timed-out")
      throw new Error("the thread that watches the disk has not started")
  }
  floorBytes[0] = leastFreeBytes
  setState(watching)
}

export const stop = (): void => {
  if (Atomics.load(state, 0) === watching) setState(idle)
}
