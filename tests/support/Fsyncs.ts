/**
 * Tells a test which changes in a real directory a power failure could undo, so that it can check that code
 * fsyncs its files and directories, and in which order. A real power cut would reveal fewer bugs, because
 * ext4 also commits names whose directory nobody has fsynced.
 *
 * `watch` replaces Node's fsync functions with one that only records what has become durable:
 *
 * - The fsync of a directory remembers its entries. A name that differs from them later is not durable.
 * - The fsync of a file sets its modification time to 0. The next write sets that time again, whoever makes
 *   it and however coarse the system's clock is. So a file with any other time has contents that are not
 *   durable.
 *
 * It does not see the fsyncs of SQLite itself, or those of other threads.
 */
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { join } from "node:path"
import { setImmediate } from "node:timers/promises"
import { callbackify } from "node:util"
import * as Effect from "effect/Effect"
import { vi } from "vitest"

/** Changes that are not durable yet, as paths relative to the watched directory. */
export interface Unsynced {
  /** Names that are new since the last fsync of their directory. */
  readonly created: Array<string>
  /** Names that have gone since the last fsync of their directory. */
  readonly removed: Array<string>
  /** Files that have changed since their last fsync. */
  readonly written: Array<string>
}

/** What `unsynced` returns when everything is durable. */
export const allDurable: Unsynced = { created: [], removed: [], written: [] }

/** The contents of one directory, by name. */
type Entries = ReadonlyMap<string, Fs.BigIntStats>

type FsyncTarget = "File" | "Directory"

interface Directory {
  /** Relative to the watched directory. */
  readonly path: string
  readonly inode: bigint
  readonly entries: Entries
}

/** Lists a directory. Leaves out an entry that disappears meanwhile. */
const readEntries = (directory: string): Entries =>
  new Map(
    Fs.readdirSync(directory).flatMap((name) => {
      const stats = Fs.statSync(join(directory, name), { bigint: true, throwIfNoEntry: false })
      return stats === undefined ? [] : [[name, stats] as const]
    })
  )

/** Lists the directory at `path` within `root`, and all directories below it. */
const readTree = (root: string, path = "."): Array<Directory> => {
  const entries = readEntries(join(root, path))
  const below = [...entries].flatMap(([name, stats]) =>
    stats.isDirectory() ? readTree(root, join(path, name)) : []
  )
  const inode = Fs.statSync(join(root, path), { bigint: true }).ino
  return [{ path, inode, entries }, ...below]
}

/**
 * Replaces the synchronous, callback and promise forms of Node's `fsync` and `fdatasync` with the given
 * function, until the Scope closes.
 */
const replaceFsyncs = Effect.fnUntraced(function* (fsync: (descriptor: number) => void) {
  // Node doesn't export the class `FileHandle`, so we open some file to get at its prototype.
  const handle = yield* Effect.promise(() => Fs.promises.open(import.meta.filename))
  yield* Effect.promise(() => handle.close())
  const fsyncAsync = (descriptor: number) => setImmediate(descriptor).then(fsync)
  function fsyncHandle(this: typeof handle) {
    return fsyncAsync(this.fd)
  }
  const handlePrototype = Object.getPrototypeOf(handle) as typeof handle
  const spies = [
    vi.spyOn(Fs, "fsyncSync").mockImplementation(fsync),
    vi.spyOn(Fs, "fdatasyncSync").mockImplementation(fsync),
    vi.spyOn(Fs, "fsync").mockImplementation(callbackify(fsyncAsync)),
    vi.spyOn(Fs, "fdatasync").mockImplementation(callbackify(fsyncAsync)),
    vi.spyOn(handlePrototype, "sync").mockImplementation(fsyncHandle),
    vi.spyOn(handlePrototype, "datasync").mockImplementation(fsyncHandle)
  ]
  // Makes the replacements visible to modules that import these functions by name.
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
 * counts as not durable.
 */
export const watch = Effect.fnUntraced(function* (root: string, ignored?: RegExp) {
  // The entries of each directory at its last fsync. The key is its inode, which survives a rename.
  const durableEntries = new Map<bigint, Entries>()
  // What was not durable just before each fsync.
  const history: Array<Unsynced> = []
  // Set by `failNext`, and cleared by the fsync that fails.
  let failingTarget: FsyncTarget | undefined

  const unsynced = (): Unsynced => {
    const found = structuredClone(allDurable)
    for (const { entries, inode, path } of readTree(root)) {
      const durable: Entries = durableEntries.get(inode) ?? new Map()
      for (const name of new Set([...entries.keys(), ...durable.keys()])) {
        const file = join(path, name)
        const stats = entries.get(name)
        if (ignored?.test(file) === true) continue
        // A name also counts as created if it now refers to another inode, as after a rename over it.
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
    const target: FsyncTarget = stats.isFile() ? "File" : "Directory"
    if (target === "File") {
      // A modification time of 0 marks the contents as durable.
      Fs.futimesSync(descriptor, 0, 0)
    } else {
      for (const { entries, inode } of readTree(root)) {
        if (inode === stats.ino) durableEntries.set(inode, entries)
      }
    }

    if (target !== failingTarget) return
    failingTarget = undefined
    throw Object.assign(new Error("EIO: i/o error, fsync"), { code: "EIO", syscall: "fsync" })
  })

  return {
    /** What a power failure could undo now. */
    unsynced,
    /** For each fsync since the previous call, what a power failure just before it could have undone. */
    takeHistory: () => history.splice(0),
    /** Makes the next fsync of a file, or of a directory, report an I/O error. It still takes effect. */
    failNext: (target: FsyncTarget) => {
      failingTarget = target
    }
  }
})
