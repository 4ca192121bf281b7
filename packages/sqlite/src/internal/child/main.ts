/**
 * The program of the child process, which runs the SQL that would block a node's event loop. It answers one request at a time.
 *
 * It is bundled into a string (see `Program.ts`), so neither it nor what it imports may use a value of another package.
 */
import * as Reader from "./Reader.ts"
import * as Writer from "./Writer.ts"

const { commit, migrate } = Writer.make()
const calls = {
  openSnapshot: Reader.open,
  compute: Reader.compute,
  closeSnapshot: Reader.close,
  migrate,
  commit
}

export type Calls = typeof calls

export type Reply =
  | { readonly value: unknown }
  | { readonly error: { readonly message: string; readonly errcode: number | undefined } }

// The parent never writes to the standard input, so the read ends only when the parent does. A thread waits for that, because
// this one may be inside a statement that takes hours.
const { Worker } = process.getBuiltinModule("node:worker_threads")
const watchParent = `try { process.getBuiltinModule("node:fs").readSync(0, new Uint8Array(1)) } finally { process.kill(process.pid, "SIGKILL") }`
const watcher = new Worker(watchParent, { eval: true, execArgv: [] })

// A terminal or systemd signals the whole group. The parent may still need this process while it drains.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => {})

const reply = (message: Reply) => process.send!(message)

process.on("message", ([name, request]: [keyof Calls, never]) => {
  try {
    reply({ value: calls[name](request) })
  } catch (cause) {
    const { errcode, message } = cause as { errcode?: number; message: string }
    reply({ error: { message, errcode } })
  }
})
watcher.once("online", () => reply({ value: process.versions["sqlite"] }))
