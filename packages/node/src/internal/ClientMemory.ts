/**
 * The memory for clients. Its limits suit a server, and are lower if the machine or the container has little memory, because
 * the system would kill the node.
 */
import * as NodeOs from "node:os"

/** The memory that this process may use. Without a limit, Node returns 0 or a very large number. */
const processBytes = (): number => Math.min(NodeOs.totalmem(), process.constrainedMemory() || Infinity)

/** A limit of `bytes`, but at most a sixteenth of the memory: what clients send is copied several times. */
export const atMost = (bytes: number, availableBytes = processBytes()): number =>
  Math.min(bytes, Math.floor(availableBytes / 16))
