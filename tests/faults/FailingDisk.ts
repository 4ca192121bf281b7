/**
 * Loaded into a node before its own modules (`node --import`): as soon as the file named by `FAILING_DISK`
 * exists, every fsync of the log fails with the error code that the file contains. If that is `HANG`, fsyncs
 * are slow enough to be moved to the thread pool, and there they block a thread for ever.
 */
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"

const { existsSync, fdatasync, fdatasyncSync, readFileSync } = Fs
const faultFile = process.env["FAILING_DISK"] ?? ""

const fault = (): Error | undefined => {
  if (!existsSync(faultFile)) return undefined
  const code = readFileSync(faultFile, "utf8")
  return Object.assign(new Error(`${code}, injected`), { code })
}

const inPool = (descriptor: number, done: Fs.NoParamCallback): void => {
  const error = fault()
  if (error === undefined) fdatasync(descriptor, done)
  // Opening a named pipe blocks until there is a writer.
  else if (error.message.startsWith("HANG")) Fs.open(`${faultFile}.pipe`, "r", done)
  else setImmediate(done, error)
}

const onLoop = (descriptor: number): void => {
  const error = fault()
  if (error?.message.startsWith("HANG")) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
  else if (error !== undefined) throw error
  fdatasyncSync(descriptor)
}

Object.assign(Fs, { fdatasync: inPool, fdatasyncSync: onLoop })
syncBuiltinESMExports()
