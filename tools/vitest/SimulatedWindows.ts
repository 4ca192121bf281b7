/**
 * Load this first, on Linux, to get the known refusals of Windows. It is no substitute for a run there: paths
 * and the operations of SQLite itself stay as they are, and only the open files of this process count.
 */
import { ChildProcess } from "node:child_process"
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import * as Path from "node:path"
import { fileURLToPath } from "node:url"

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

/** The open files at or below a path. */
const listOpen = (path: string) =>
  Fs.readdirSync("/proc/self/fd").flatMap((descriptor) => {
    try {
      const file = Fs.readlinkSync(`/proc/self/fd/${descriptor}`)
      if (file !== path && !file.startsWith(`${path}/`)) return []
      // On Windows, Node opens files with FILE_SHARE_DELETE, and SQLite without. Here only SQLite sets
      // O_NOFOLLOW.
      return { file, isDeletable: !hasFlag(Number(descriptor), Fs.constants.O_NOFOLLOW) }
    } catch (error) {
      // The descriptor was closed meanwhile.
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return []
      throw error
    }
  })

const resolve = (path: Fs.PathLike): string =>
  path instanceof URL ? fileURLToPath(path) : Path.resolve(String(path))

/**
 * A rename replaces no open file, moves no directory that has one, and moves no file that SQLite has open.
 */
const checkRename = (from: Fs.PathLike, to: Fs.PathLike) => {
  const source = resolve(from)
  const isHeld = listOpen(source).some(({ file, isDeletable }) => file !== source || !isDeletable)
  if (isHeld || listOpen(resolve(to)).length > 0) refuse("rename")
}

const checkRemove = (path: Fs.PathLike) => {
  if (listOpen(resolve(path)).some(({ isDeletable }) => !isDeletable)) refuse("unlink")
}

const handle = await Fs.promises.open(import.meta.filename)
await handle.close()
before(Object.getPrototypeOf(handle) as object, ["sync", "datasync"], function (this: typeof handle) {
  checkFsync(this.fd)
})
before(Fs, ["fsync", "fsyncSync", "fdatasync", "fdatasyncSync"], checkFsync)
before(Fs, ["rename", "renameSync"], checkRename)
before(Fs.promises, ["rename"], checkRename)
before(Fs, ["unlink", "unlinkSync", "rm", "rmSync"], checkRemove)
before(Fs.promises, ["unlink", "rm"], checkRemove)
syncBuiltinESMExports()

// Effect falls back to this method, since there is no `taskkill` here. That terminates a process whatever the
// signal is, with the code 1.
ChildProcess.prototype.kill = function (this: ChildProcess) {
  if (this.exitCode !== null || this.signalCode !== null) return false
  const emit = this.emit.bind(this)
  this.emit = (event: string, ...args: Array<unknown>) =>
    emit(event, ...(event === "exit" || event === "close" ? [1, null] : args))
  return process.kill(this.pid!, "SIGKILL")
}
