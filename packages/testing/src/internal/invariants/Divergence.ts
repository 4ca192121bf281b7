/**
 * Checks that the state machine is deterministic: the same commands in the same order must give the same
 * replies and states on all nodes. A machine that depends on a clock, on random numbers or on other data that
 * is not replicated is detected at the first index where the replies or state digests of two nodes differ.
 */
import type { LogEntry, LogIndex } from "@effect-raft/core/LogEntry"
import { encodeReply, EntryResult, parseEntry, type RaftTrace, PeerMessage } from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"
import * as Difference from "./Difference.ts"
import type { Internals } from "./MachineChecks.ts"

/** Two nodes applied the same command to the same state, with different results. */
export class Diverged extends Error {
  /** The second of the two nodes. */
  readonly nodeId: NodeId

  constructor(options: {
    readonly machine: string
    readonly what: string
    readonly index: LogIndex
    readonly one: NodeId
    readonly other: NodeId
    readonly values: readonly [unknown, unknown]
  }) {
    const [first, second] = options.values.map((value) => Difference.show(value))
    super(
      `The state machine ${options.machine} diverged at index ${options.index}: ${options.what} is ${first} on ` +
        `${options.one} and ${second} on ${options.other}. apply must depend only on state, command and meta`
    )
    this.name = "Diverged"
    this.nodeId = options.other
  }
}

/** Represents the reply of a command for which the machine threw an exception. */
const failed = new Uint8Array()

/** Compares each reply and each state digest with the first one of its index. */
export const makeTracer = (
  machines: ReadonlyArray<Internals>,
  onDiverged: (diverged: Diverged) => void
): ((nodeId: NodeId) => RaftTrace.RaftTracer) => {
  const byId = new Map(machines.map((each) => [each.machine.id, each]))
  /** The first reply at each index, and the node that gave it. */
  const replies = new ByteStrings()
  const firstNodes: Array<NodeId> = []
  const digests = new Map<string, { readonly nodeId: NodeId; readonly digest: number }>()
  /** The machine's reply as bytes; `undefined` if the entry did not reach the machine. */
  const bytesOf = (
    { machine }: Internals,
    { index }: LogEntry,
    applied: EntryResult.EntryResult
  ): Uint8Array | undefined => {
    if (applied._tag === "CommandFailed") return failed
    if (applied._tag === "KeyReply") return applied.reply
    if (applied._tag === "Executed") {
      const bytes = encodeReply(machine, index, applied.result)
      return bytes instanceof Uint8Array ? bytes : failed
    }
    if (applied._tag !== "SessionAnswer") return undefined
    const { answer } = applied
    return answer._tag === "Applied" && !answer.isRepeated ? answer.reply : undefined
  }

  const showReply = ({ machine }: Internals, entry: LogEntry, reply: Uint8Array): unknown => {
    if (reply.byteLength === 0) return "an exception"
    const { _tag } = machine.command.decodeBody(parseEntry(entry)!)
    return machine.decodeReply(_tag, reply).value
  }

  return (nodeId) => ({
    onSend: (_to, sent) => {
      const message = sent._tag === "ApplicationMessage" ? PeerMessage.decode(sent.payload) : undefined
      if (message?._tag !== "StateDigest") return
      const { index } = message
      for (const { digest, machine } of message.digests) {
        const key = `${index} ${machine}`
        const first = digests.get(key)
        if (first === undefined) digests.set(key, { nodeId, digest })
        else if (first.digest !== digest)
          onDiverged(
            new Diverged({
              machine,
              what: "the digest of the state",
              index,
              one: first.nodeId,
              other: nodeId,
              values: [first.digest, digest]
            })
          )
      }
    },
    onApplied: (entry, reply) => {
      const { index } = entry
      const owner = byId.get(entry.machine)
      const bytes = owner && bytesOf(owner, entry, EntryResult.fromReply(reply))
      if (owner === undefined || bytes === undefined) return
      if (!replies.has(index)) {
        replies.put(index, bytes)
        firstNodes[index] = nodeId
      } else if (!replies.holds(index, bytes)) {
        const values = [showReply(owner, entry, replies.get(index)), showReply(owner, entry, bytes)] as const
        onDiverged(
          new Diverged({
            machine: owner.machine.name,
            what: "the reply",
            index,
            one: firstNodes[index]!,
            other: nodeId,
            values
          })
        )
      }
    }
  })
}

/**
 * Stores short byte strings by number in one buffer. Separate objects would cause most of a run's garbage
 * collection.
 */

class ByteStrings {
  private bytes = new Uint8Array(4_096)
  private filledBytes = 0
  /** Start and end of each string; undefined if there is none. */
  private readonly starts: Array<number | undefined> = []
  private readonly ends: Array<number> = []

  has(key: number): boolean {
    return this.starts[key] !== undefined
  }

  /** Stores a copy of `value` under `key`, which must be unused. */
  put(key: number, value: Uint8Array): void {
    const start = this.filledBytes
    const end = start + value.byteLength
    if (end > this.bytes.byteLength) this.grow(end)
    this.bytes.set(value, start)
    this.filledBytes = end
    this.starts[key] = start
    this.ends[key] = end
  }

  /** Whether the string under `key` is equal to `value`. */
  holds(key: number, value: Uint8Array): boolean {
    const { bytes } = this
    const start = this.starts[key]
    if (start === undefined || this.ends[key]! - start !== value.byteLength) return false
    for (let at = 0; at < value.byteLength; at++) if (bytes[start + at] !== value[at]) return false
    return true
  }

  /** Returns a copy of the string under `key`; empty if there is none. */
  get(key: number): Uint8Array {
    return this.bytes.slice(this.starts[key] ?? 0, this.ends[key] ?? 0)
  }

  private grow(bytes: number): void {
    const larger = new Uint8Array(Math.max(bytes, 2 * this.bytes.byteLength))
    larger.set(this.bytes.subarray(0, this.filledBytes))
    this.bytes = larger
  }
}
