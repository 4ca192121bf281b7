/**
 * Limits the memory that a node holds for its clients, in unsent answers and in frames that have only partly
 * arrived. `ClientConnections.ts` applies these limits. A client's _outbox_ holds its unsent answers.
 *
 * Answers to a client that reads too slowly would pile up in memory. Each kind of answer has its own limit:
 *
 * - The items of streams wait while the outbox holds `drainedBytes`.
 * - Queries wait, and no more requests are read, once the outbox holds `maxUnsentBytes`. They are refused
 *   while all outboxes together hold `maxTotalUnsentBytes`.
 * - The reply to a command cannot wait, because the command is applied in any case. If there is no memory for
 *   the reply, the client gets `OutcomeUnknown` instead (`hasCapacityForReply`).
 */
import { Overloaded } from "@effect-raft/core/RaftError"
import type { Capacity } from "@effect-raft/core/unstable"
import * as ClientFrame from "./ClientFrame.ts"
import type { Client, ClientConnections } from "./ClientState.ts"

/** The node sends the items of a client's streams only while its outbox holds fewer bytes than this. */
export const drainedBytes = 64 * 1024

export const isOutboxFull = ({ options }: ClientConnections, { outbox }: Client): boolean =>
  outbox.bytes >= options.maxUnsentBytes

/** Whether the outboxes of all clients together leave room for the answer to another query. */
export const totalCapacity = ({ options, total }: ClientConnections): Capacity => {
  const limit = options.maxTotalUnsentBytes
  return total.unsentBytes < limit ? "Now" : new Overloaded({ bound: "maxTotalUnsentBytes", limit })
}

/**
 * A reply is always sent if the client's outbox then holds at most this many bytes. So a client that reads
 * its answers still gets small replies when other clients have used up `maxTotalUnsentBytes`.
 */
const reservedReplyBytes = 64 * 1024

/**
 * A client's replies are dropped once its outbox holds this fraction of `maxTotalUnsentBytes`, so that one
 * client cannot use up the memory of all.
 */
const maxReplyFraction = 1 / 8

export const hasCapacityForReply = (
  { options, total }: ClientConnections,
  { outbox }: Client,
  sizeBytes: number
): boolean => {
  if (outbox.bytes + sizeBytes <= reservedReplyBytes) return true
  const limit = options.maxTotalUnsentBytes
  return outbox.bytes < maxReplyFraction * limit && total.unsentBytes < limit
}

/**
 * Counts the client's incomplete frame against the memory budget. If all clients together then exceed the
 * budget, closes those with the largest incomplete frames. Otherwise clients could exhaust the node's memory
 * by beginning large frames and never finishing them.
 */
export const limitUnfinishedFrames = ({ options: { memory } }: ClientConnections, client: Client): void => {
  const { unfinishedBytes } = client.connection.reader
  if (unfinishedBytes === client.unfinishedBytes) return
  client.share.add(unfinishedBytes - client.unfinishedBytes)
  client.unfinishedBytes = unfinishedBytes
  // Even a small budget must have room for one frame with the largest command, or that could never be sent.
  const largestFrameBytes = ClientFrame.maxBodyBytes(client.handshake.maxCommandBytes)
  memory.reclaim(Math.max(memory.maxBytes, largestFrameBytes))
}
