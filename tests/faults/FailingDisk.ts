/**
 * Makes the disk of a real node fail on demand, for `lost-data.faults.test.ts`. Node.js loads this module
 * before the node's own (`node --import`), and it replaces `fdatasync` and `fdatasyncSync`, with which the
 * log is fsynced.
 *
 * The environment variable `FAILING_DISK` names the _fault file_. Fsyncs work until the test creates that
 * file. From then on, its content says what happens to them:
 *
 * - An error code, such as `EIO`: each fsync fails with that code.
 * - `HANG`: an fsync on the event loop is slow, so that the storage moves the following ones to the thread
 *   pool. There, each blocks its thread forever. For this, the test must create the named pipe `<fault
 *   file>.pipe`.
 */
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"

// Keep the real functions, because two of them are replaced below.
const { existsSync, fdatasync, fdatasyncSync, readFileSync } = Fs
const faultFile = process.env["FAILING_DISK"] ?? ""

/** How long `HANG` delays an fsync on the event loop. It is well above `slowMillis` of `FsyncPolicy`. */
const slowFsyncMillis = 10

/** The content of the fault file, or `undefined` while the disk works. */
const readFault = (): string | undefined =>
  existsSync(faultFile) ? readFileSync(faultFile, "utf8") : undefined

const makeError = (code: string): Error => Object.assign(new Error(`${code}, injected`), { code })

/** Blocks this thread, by waiting for a notification that nobody sends. */
const sleepSync = (millis: number): void => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, millis)
}

const fsyncInThreadPool = (descriptor: number, done: Fs.NoParamCallback): void => {
  const fault = readFault()
  if (fault === undefined) {
    fdatasync(descriptor, done)
  } else if (fault === "HANG") {
    // Opening a named pipe blocks until there is a writer, and there will be none.
    Fs.open(`${faultFile}.pipe`, "r", done)
  } else {
    setImmediate(done, makeError(fault))
  }
}

const fsyncOnEventLoop = (descriptor: number): void => {
  const fault = readFault()
  if (fault === "HANG") sleepSync(slowFsyncMillis)
  else if (fault !== undefined) throw makeError(fault)
  fdatasyncSync(descriptor)
}

Object.assign(Fs, { fdatasync: fsyncInThreadPool, fdatasyncSync: fsyncOnEventLoop })
// Without this call, `import * as Fs from "node:fs"` would still get the real functions.
syncBuiltinESMExports()
