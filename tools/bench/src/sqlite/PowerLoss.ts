/**
 * Cuts off a part of SQLite's WAL that no fsync has covered, as a power failure could. The formats are those
 * of https://sqlite.org/walformat.html.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"

const headerBytes = 32
const frameBytes = 24 + 4096
/** Of `nBackfillAttempted` in the `-shm` file. A checkpoint fsyncs the WAL up to that frame. */
const checkpointedOffset = 128

/** The frames of the WAL since its last reset, which changes the salt. Older ones may follow in the file. */
const scan = (wal: string) => {
  const file = NodeFs.openSync(wal, "r")
  const bytes = Buffer.alloc(8)
  const saltAt = (offset: number) => bytes.toString("hex", 0, NodeFs.readSync(file, bytes, 0, 8, offset))
  const salt = saltAt(16)
  let frames = 0
  while (salt !== "" && saltAt(headerBytes + frames * frameBytes + 8) === salt) frames++
  NodeFs.closeSync(file)
  return { salt, frames }
}

/** Beside the node's directory. */
const recordOf = (wal: string) => `${NodePath.dirname(wal)}.flushes`

/** In a node: before each fsync of a WAL, records how much that covers. */
export const recordFlushes = () => {
  const { open } = NodeFs.promises
  NodeFs.promises.open = async (...args) => {
    const [handle, path] = [await open(...args), String(args[0])]
    const sync = handle.sync.bind(handle)
    if (!path.endsWith(".db-wal")) return handle
    handle.sync = () => {
      const { frames, salt } = scan(path)
      NodeFs.appendFileSync(recordOf(path), `${salt} ${frames}\n`)
      return sync()
    }
    return handle
  }
}

/** For the database of a killed node. Returns the number of lost bytes. */
export const cutWal = (database: string): number => {
  const wal = `${database}-wal`
  if (
    ![wal, `${database}-shm`].every(
      (path) => (NodeFs.statSync(path, { throwIfNoEntry: false })?.size ?? 0) > 0
    )
  )
    return 0
  const { frames, salt } = scan(wal)
  const flushes = NodeFs.readFileSync(recordOf(wal), "utf8").split("\n")
  const flushed = Number(flushes.findLast((line) => line.startsWith(`${salt} `))?.split(" ")[1] ?? 0)
  const checkpointed = NodeFs.readFileSync(`${database}-shm`).readUint32LE(checkpointedOffset)
  const unflushedBytes = (frames - Math.max(flushed, checkpointed)) * frameBytes
  if (unflushedBytes <= 0) return 0
  const lostBytes = Math.random() < 0.5 ? unflushedBytes : Math.ceil(Math.random() * unflushedBytes)
  NodeFs.truncateSync(wal, headerBytes + frames * frameBytes - lostBytes)
  return lostBytes
}
