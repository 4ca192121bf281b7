/**
 * Load this first, on Linux, to get the known refusals of Windows. It is no substitute for a run there: paths and the
 * files that SQLite opens itself stay as they are.
 */
import { ChildProcess } from "node:child_process"
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"

Object.defineProperty(process, "platform", { value: "win32" })

/** Runs `check` before each call of these functions. */
const before = (owner: object, names: ReadonlyArray<string>, check: (...args: Array<never>) => void) => {
  for (const name of names) {
    const original = Reflect.get(owner, name) as (...args: Array<never>) => unknown
    Reflect.set(owner, name, function (this: unknown, ...args: Array<never>) {
      check.apply(this, args)
      return original.apply(this, args)
    })
  }
}

const refuse = (syscall: string): never => {
  throw Object.assign(new Error(`EPERM: operation not permitted, ${syscall}`), { code: "EPERM", syscall })
}

const hasFlag = (descriptor: number, flags: number): boolean => {
  const [, octal] = /flags:\s*(\d+)/.exec(Fs.readFileSync(`/proc/self/fdinfo/${descriptor}`, "utf8"))!
  return (Number.parseInt(octal!, 8) & flags) !== 0
}

const checkFsync = (descriptor: number) => {
  if (!hasFlag(descriptor, Fs.constants.O_WRONLY | Fs.constants.O_RDWR)) refuse("fsync")
}

/** The path of an open file; empty if the descriptor was closed meanwhile. */
const pathOf = (descriptor: string): string => {
  try {
    return Fs.readlinkSync(`/proc/self/fd/${descriptor}`)
  } catch {
    return ""
  }
}

/** A rename neither replaces an open file nor moves a directory that has one. */
const checkRename = (from: string, to: string) => {
  const open = Fs.readdirSync("/proc/self/fd").map(pathOf)
  if (open.some((path) => path === to || path.startsWith(`${from}/`))) refuse("rename")
}

const handle = await Fs.promises.open(import.meta.filename)
await handle.close()
before(Object.getPrototypeOf(handle) as object, ["sync", "datasync"], function (this: typeof handle) {
  checkFsync(this.fd)
})
before(Fs, ["fsync", "fsyncSync", "fdatasync", "fdatasyncSync"], checkFsync)
before(Fs, ["rename", "renameSync"], checkRename)
before(Fs.promises, ["rename"], checkRename)
syncBuiltinESMExports()

// Effect falls back to this method, since there is no `taskkill` here. That terminates a process whatever the signal is, with the code 1.
ChildProcess.prototype.kill = function (this: ChildProcess) {
  if (this.exitCode !== null || this.signalCode !== null) return false
  const emit = this.emit.bind(this)
  this.emit = (event: string, ...args: Array<unknown>) =>
    emit(event, ...(event === "exit" || event === "close" ? [1, null] : args))
  return process.kill(this.pid!, "SIGKILL")
}
