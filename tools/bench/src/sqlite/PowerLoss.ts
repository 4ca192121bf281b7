/**
 * Simulates what a power failure can do to SQLite's write-ahead log (WAL), for the scenario `sqlite-faults`.
 * Killing a process is not enough for that, because the kernel still has everything that it has written.
 *
 * The node's process calls `recordFlushes`, which notes how much of the WAL each fsync covers. After the node
 * has been killed, the scenario calls `cutWal`, which cuts off some or all of the rest.
 *
 * A WAL is a header followed by _frames_, each with one page of the database. When SQLite resets a WAL, it
 * writes from the start of the file again, with a new _salt_ in the header and in each frame. Frames with
 * another salt are leftovers. See https://sqlite.org/walformat.html.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"

const walHeaderBytes = 32
/** A frame has a header of 24 bytes, and a page of SQLite's default size. */
const frameBytes = 24 + 4096
const saltBytes = 8
const saltOffsetInHeader = 16
const saltOffsetInFrame = 8
/**
 * The offset of the field `nBackfillAttempted` in the `-shm` file, which is the WAL's index. The field holds
 * the number of frames that a checkpoint has tried to copy. SQLite itself fsyncs the WAL up to there.
 */
const checkpointedFramesOffset = 128

/**
 * Patches `fs.promises.open` in this process, so that each fsync of a WAL first appends a line "SALT FRAMES"
 * to the flush record. Because the line comes first, an fsync that a kill interrupts counts as done, and
 * `cutWal` never removes a frame that may have been durable.
 */
export const recordFlushes = () => {
  const { open } = NodeFs.promises
  NodeFs.promises.open = async (...args) => {
    const handle = await open(...args)
    const path = String(args[0])
    if (!path.endsWith(".db-wal")) return handle
    const sync = handle.sync.bind(handle)
    handle.sync = () => {
      const { frameCount, salt } = scanWal(path)
      NodeFs.appendFileSync(flushRecordPathOf(path), `${salt} ${frameCount}\n`)
      return sync()
    }
    return handle
  }
}

/**
 * Truncates the WAL of a killed node's database, within the part that no fsync has covered. Returns the
 * number of bytes that were lost, which is 0 if there is no such part.
 */
export const cutWal = (databasePath: string): number => {
  const walPath = `${databasePath}-wal`
  const shmPath = `${databasePath}-shm`
  if (isMissingOrEmpty(walPath) || isMissingOrEmpty(shmPath)) return 0

  const { frameCount, salt } = scanWal(walPath)
  const flushedFrames = readFlushedFrames(walPath, salt)
  const checkpointedFrames = NodeFs.readFileSync(shmPath).readUint32LE(checkpointedFramesOffset)
  const durableFrames = Math.max(flushedFrames, checkpointedFrames)
  const unflushedBytes = (frameCount - durableFrames) * frameBytes
  if (unflushedBytes <= 0) return 0

  // Half of the cuts lose everything that they can. The others end at a random byte, usually within a frame.
  const lostBytes = Math.random() < 0.5 ? unflushedBytes : Math.ceil(Math.random() * unflushedBytes)
  NodeFs.truncateSync(walPath, offsetOfFrame(frameCount) - lostBytes)
  return lostBytes
}

const isMissingOrEmpty = (path: string) => (NodeFs.statSync(path, { throwIfNoEntry: false })?.size ?? 0) === 0

const offsetOfFrame = (index: number) => walHeaderBytes + index * frameBytes

/** Returns the WAL's current salt in hex, and how many frames have it. An empty file has the salt "". */
const scanWal = (walPath: string) => {
  const file = NodeFs.openSync(walPath, "r")
  const buffer = Buffer.alloc(saltBytes)
  const readSaltAt = (offset: number) => {
    const bytesRead = NodeFs.readSync(file, buffer, 0, saltBytes, offset)
    return buffer.toString("hex", 0, bytesRead)
  }
  const salt = readSaltAt(saltOffsetInHeader)
  let frameCount = 0
  while (salt !== "" && readSaltAt(offsetOfFrame(frameCount) + saltOffsetInFrame) === salt) frameCount++
  NodeFs.closeSync(file)
  return { salt, frameCount }
}

/** The flush record lies beside the node's directory, not in it. */
const flushRecordPathOf = (walPath: string) => `${NodePath.dirname(walPath)}.flushes`

/** How many frames the latest fsync of the WAL with this salt has covered; 0 if none is recorded. */
const readFlushedFrames = (walPath: string, salt: string) => {
  const lines = NodeFs.readFileSync(flushRecordPathOf(walPath), "utf8").split("\n")
  const latest = lines.findLast((line) => line.startsWith(`${salt} `))
  return latest === undefined ? 0 : Number(latest.split(" ")[1])
}
