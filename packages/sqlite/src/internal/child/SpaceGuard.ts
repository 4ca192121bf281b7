/**
 * Kills the child process when its query is about to use up the _disk reserve_: the free space that the node
 * keeps for its log. A query takes space with the temporary files of its sorts, and by keeping SQLite's WAL
 * from being reset. The end of the process frees the temporary files at once.
 *
 * A worker thread of the child process does the watching. The child's main thread cannot, because it is
 * inside the statement. Nor can the node, whose event loop may be busy for longer than a sort needs to fill
 * the reserve.
 */

/** Written to the standard error before the kill, so that the node can tell the kill from a crash. */
export const outOfSpaceMessage = "the query has reached the disk's reserved space"

/** How often the free space is checked. Even at 2 GB a second, a sort writes only 10 MB in this time. */
const intervalMillis = 5

/** The thread is not running yet. This must be 0, the initial value of `state`. */
const starting = 0
/** No query is running, so the thread sleeps. */
const idle = 1
/** A query is running, and the thread checks the free space. */
const watching = 2

/**
 * The thread's program. It first reports that it has started, by setting the state to `idle`. In its loop,
 * the first wait lasts for as long as the state is `idle`. The second is the pause between two checks, and
 * ends early, without a check, if the state changes.
 */
const program = `
  const { path, state, floorBlocks } = process.getBuiltinModule("node:worker_threads").workerData
  const fs = process.getBuiltinModule("node:fs")
  Atomics.store(state, 0, ${idle})
  Atomics.notify(state, 0)
  while (true) {
    Atomics.wait(state, 0, ${idle})
    if (Atomics.wait(state, 0, ${watching}, ${intervalMillis}) !== "timed-out") continue
    if (fs.statfsSync(path).bavail >= floorBlocks[0]) continue
    fs.writeSync(2, "\\nError: ${outOfSpaceMessage}\\n")
    process.kill(process.pid, "SIGKILL")
  }`

/** Shared with the thread. Its only element is `starting`, `idle` or `watching`. */
const state = new Int32Array(new SharedArrayBuffer(4))
/**
 * Shared with the thread. Its only element is the number of free blocks that the current query must leave.
 */
const floorBlocks = new Float64Array(new SharedArrayBuffer(8))

const setState = (next: number): void => {
  Atomics.store(state, 0, next)
  Atomics.notify(state, 0)
}

/**
 * Watches the disk of a database until {@link stop}, and kills this process if fewer than `leastFreeBlocks`
 * are free. Only the first call starts the thread, so a child process that runs no queries never has one.
 */
export const watch = (databasePath: string, leastFreeBlocks: number): void => {
  if (Atomics.load(state, 0) === starting) startThread(databasePath)
  floorBlocks[0] = leastFreeBlocks
  setState(watching)
}

/**
 * Starts the thread, and blocks until it runs, so that no statement begins unwatched. The thread keeps
 * watching this directory, because all queries of one child process use the same one.
 */
const startThread = (databasePath: string): void => {
  const { Worker } = process.getBuiltinModule("node:worker_threads")
  const path = process.getBuiltinModule("node:path").dirname(databasePath)
  new Worker(program, { eval: true, execArgv: [], workerData: { path, state, floorBlocks } }).unref()
  if (Atomics.wait(state, 0, starting, 10_000) === "timed-out")
    throw new Error("the thread that watches the disk has not started")
}

export const stop = (): void => {
  if (Atomics.load(state, 0) === watching) setState(idle)
}
