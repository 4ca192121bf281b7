/**
 * Tells what a power failure could undo in a real directory, by standing in for Node's fsyncs. A real power
 * cut shows less, because ext4 also commits names whose directory nobody has fsynced.
 *
 * It does not see the fsyncs of SQLite itself, or those of other threads.
 */
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { join } from "node:path"
import { setImmediate } from "node:timers/promises"
import { callbackify } from "node:util"
import * as Effect from "effect/Effect"
import { TestRunner, vi } from "vitest"

/** Changes that are not durable yet, as paths relative to the watched directory. */
export interface Unsynced {
  /** Names that are new since the last fsync of their directory. */
  readonly created: Array<string>
  /** Names that have gone since the last fsync of their directory. */
  readonly removed: Array<string>
  /** Files that have changed since their last fsync. */
  readonly written: Array<string>
}

export const nothing: Unsynced = { created: [], removed: [], written: [] }

type Entries = ReadonlyMap<string, Fs.BigIntStats>

const readEntries = (directory: string): Entries =>
  new Map(
    Fs.readdirSync(directory).flatMap((name) => {
      const stats = Fs.statSync(join(directory, name), { bigint: true, throwIfNoEntry: false })
      return stats === undefined ? [] : [[name, stats] as const]
    })
  )

/** A directory and all below it. */
const readTree = (root: string, path = "."): Array<{ path: string; inode: bigint; entries: Entries }> => {
  const entries = readEntries(join(root, path))
  const below = [...entries].flatMap(([name, stats]) =>
    stats.isDirectory() ? readTree(root, join(path, name)) : []
  )
  return [{ path, inode: Fs.statSync(join(root, path), { bigint: true }).ino, entries }, ...below]
}

/** Runs `fsync` instead of each form of it that Node has, until the Scope closes. */
const replaceFsyncs = Effect.fnUntraced(function* (fsync: (descriptor: number) => void) {
  const handle = yield* Effect.promise(() => Fs.promises.open(import.meta.filename))
  yield* Effect.promise(() => handle.close())
  const later = (descriptor: number) => setImmediate(descriptor).then(fsync)
  function ofHandle(this: typeof handle) {
    return later(this.fd)
  }
  const handles = Object.getPrototypeOf(handle) as typeof handle
  const spies = [
    vi.spyOn(Fs, "fsyncSync").mockImplementation(fsync),
    vi.spyOn(Fs, "fdatasyncSync").mockImplementation(fsync),
    vi.spyOn(Fs, "fsync").mockImplementation(callbackify(later)),
    vi.spyOn(Fs, "fdatasync").mockImplementation(callbackify(later)),
    vi.spyOn(handles, "sync").mockImplementation(ofHandle),
    vi.spyOn(handles, "datasync").mockImplementation(ofHandle)
  ]
  syncBuiltinESMExports()
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      for (const spy of spies) spy.mockRestore()
      syncBuiltinESMExports()
    })
  )
})

/**
 * Watches `root` until the Scope closes, except for the paths that match `ignored`. What is already there
 * counts as not durable. On Windows it skips the test.
 */
export const watch = Effect.fnUntraced(function* (root: string, ignored?: RegExp) {
  TestRunner.getCurrentTest()?.context.skip(process.platform === "win32", "Windows cannot fsync a directory")
  const durableEntries = new Map<bigint, Entries>()
  const history: Array<Unsynced> = []
  let failing: "File" | "Directory" | undefined

  const unsynced = (): Unsynced => {
    const found = structuredClone(nothing)
    for (const { entries, inode, path } of readTree(root)) {
      const durable: Entries = durableEntries.get(inode) ?? new Map()
      for (const name of new Set([...entries.keys(), ...durable.keys()])) {
        const [file, stats] = [join(path, name), entries.get(name)]
        if (ignored?.test(file) === true) continue
        if (stats === undefined) found.removed.push(file)
        else if (stats.ino !== durable.get(name)?.ino) found.created.push(file)
        if (stats?.isFile() === true && stats.mtimeNs !== 0n) found.written.push(file)
      }
    }
    return found
  }

  yield* replaceFsyncs((descriptor) => {
    history.push(unsynced())
    const stats = Fs.fstatSync(descriptor, { bigint: true })
    // The next write sets the time again, whoever makes it and however coarse the system's clock is.
    if (stats.isFile()) Fs.futimesSync(descriptor, 0, 0)
    else
      for (const { entries, inode } of readTree(root))
        if (inode === stats.ino) durableEntries.set(inode, entries)
    if (failing !== (stats.isFile() ? "File" : "Directory")) return
    failing = undefined
    throw Object.assign(new Error("EIO: i/o error, fsync"), { code: "EIO", syscall: "fsync" })
  })

  return {
    /** What a power failure could undo now. */
    unsynced,
    /** What it could have undone just before each fsync since the last call. */
    takeHistory: () => history.splice(0),
    /** The next fsync of this kind takes effect, but reports an error. */
    failNext: (kind: "File" | "Directory") => void (failing = kind)
  }
})
