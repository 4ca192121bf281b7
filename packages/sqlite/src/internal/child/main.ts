/**
 * The program of the child process, which runs the SQL that would block a node's event loop. `Child.ts`
 * starts it and sends it requests, which it answers one at a time. If a call throws, the error is its reply,
 * and the process keeps running.
 *
 * The build bundles this program into a string (see `ProgramUrls.ts`). So neither this file nor what it
 * imports may import anything but types from another package.
 */
import { stopwatch } from "../sql/Stopwatch.ts"
import { ResultTooLarge } from "../sql/Values.ts"
import * as Reader from "./Reader.ts"
import * as Writer from "./Writer.ts"

/**
 * Reads a file, so that it is in the operating system's page cache. After each read it sleeps for as long as
 * the read took, so that the node's log has the disk to itself for half of the time.
 */
const prewarm = (path: string): void => {
  const fs = process.getBuiltinModule("node:fs")
  const descriptor = fs.openSync(path, "r")
  const buffer = new Uint8Array(1024 * 1024)
  // Waiting for this array with a timeout is a synchronous sleep.
  const neverNotified = new Int32Array(new SharedArrayBuffer(4))
  while (true) {
    const beganMillis = stopwatch.now()
    const bytesRead = fs.readSync(descriptor, buffer)
    if (bytesRead === 0) break
    Atomics.wait(neverNotified, 0, 0, stopwatch.now() - beganMillis)
  }
  fs.closeSync(descriptor)
}

const { commit, migrate } = Writer.make()

/** What the node can call. Each function is synchronous, and takes at most one argument. */
const calls = {
  openSnapshot: Reader.open,
  compute: Reader.compute,
  closeSnapshot: Reader.close,
  migrate,
  commit,
  prewarm
}

export type Calls = typeof calls

type Outcome =
  | { readonly value: unknown }
  | {
      readonly error: {
        readonly message: string
        readonly errcode: number | undefined
        readonly isResultTooLarge: boolean
      }
    }

/** `id` is that of the request, and `cpuMillis` is the CPU time that this process has used so far. */
export type Reply = Outcome & { readonly id: number; readonly cpuMillis: number }

/**
 * The id of the request that has loaded this program (see `bootstrap` in `Spawn.ts`). Its reply tells the
 * node that the process is ready.
 */
const loadRequestId = 1

// A second thread reads the standard input, because the main thread may be inside a statement that takes
// hours. It answers each byte with a line that has this process's CPU time in milliseconds. The input ends
// only when the parent process does, and the thread then kills this process, so that no orphan keeps running.
const { Worker } = process.getBuiltinModule("node:worker_threads")
const watchParent = `
  const fs = process.getBuiltinModule("node:fs")
  try {
    while (fs.readSync(0, new Uint8Array(1)) > 0) {
      const { system, user } = process.cpuUsage()
      fs.writeSync(1, (system + user) / 1000 + "\\n")
    }
  } finally {
    process.kill(process.pid, "SIGKILL")
  }`
const watcher = new Worker(watchParent, { eval: true, execArgv: [] })

// A terminal or systemd sends its signals to the whole process group. They are ignored here, because the node
// may still need this process while it drains or reloads.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1", "SIGUSR2"]) process.on(signal, () => {})

// Otherwise `top` would call this process "exe", because it was started through `/proc/self/exe`.
if (process.platform === "linux") process.title = "effect-raft-sql"

const reply = (id: number, outcome: Outcome) => {
  const { system, user } = process.cpuUsage()
  // The node charges a query with the growth of this number. The first query has had to wait for the start of
  // this process, so the first reply says 0, and the start's CPU time is charged to that query.
  const cpuMillis = id === loadRequestId ? 0 : (system + user) / 1000
  process.send!({ ...outcome, id, cpuMillis } satisfies Reply)
}

process.on("message", ([name, request, id]: [keyof Calls, never, number]) => {
  try {
    reply(id, { value: calls[name](request) })
  } catch (cause) {
    const { errcode, message } = cause as { errcode?: number; message: string }
    reply(id, { error: { message, errcode, isResultTooLarge: cause instanceof ResultTooLarge } })
  }
})

// The process is ready only once the second thread runs.
watcher.once("online", () => reply(loadRequestId, { value: process.versions["sqlite"] }))
