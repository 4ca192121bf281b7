/**
 * The program of the child process, which runs the SQL that would block a node's event loop. It answers one
 * request at a time.
 *
 * It is bundled into a string (see `ProgramUrls.ts`), so neither it nor what it imports may use a value of
 * another package.
 */
import { stopwatch } from "../sql/Stopwatch.ts"
import { ResultTooLarge } from "../sql/Values.ts"
import * as Reader from "./Reader.ts"
import * as Writer from "./Writer.ts"

/** Reads a file into the page cache. The log has the disk to itself for half of the time. */
const prewarm = (path: string): void => {
  const fs = process.getBuiltinModule("node:fs")
  const [descriptor, buffer] = [fs.openSync(path, "r"), new Uint8Array(1024 * 1024)]
  const neverNotified = new Int32Array(new SharedArrayBuffer(4))
  for (let beganMillis = stopwatch.now(); fs.readSync(descriptor, buffer) > 0; beganMillis = stopwatch.now())
    Atomics.wait(neverNotified, 0, 0, stopwatch.now() - beganMillis)
  fs.closeSync(descriptor)
}

const { commit, migrate } = Writer.make()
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

/** `id` is that of the request. The first request is the one that has loaded this program. */
export type Reply = Outcome & { readonly id: number; readonly cpuMillis: number }

// A second thread reads the standard input, because this one may be inside a statement that takes hours. A
// byte asks for the CPU time of this process, and the input ends only when the parent does.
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

// A terminal or systemd signals the whole group. The parent may still need this process while it drains or
// reloads.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1", "SIGUSR2"]) process.on(signal, () => {})

// Otherwise `top` would call it "exe", after the link through which it was started.
if (process.platform === "linux") process.title = "effect-raft-sql"

const reply = (id: number, outcome: Outcome) => {
  const { system, user } = process.cpuUsage()
  // The start counts for the first call, which has had to wait for it.
  process.send!({ ...outcome, id, cpuMillis: id === 1 ? 0 : (system + user) / 1000 } satisfies Reply)
}

process.on("message", ([name, request, id]: [keyof Calls, never, number]) => {
  try {
    reply(id, { value: calls[name](request) })
  } catch (cause) {
    const { errcode, message } = cause as { errcode?: number; message: string }
    reply(id, { error: { message, errcode, isResultTooLarge: cause instanceof ResultTooLarge } })
  }
})
watcher.once("online", () => reply(1, { value: process.versions["sqlite"] }))
