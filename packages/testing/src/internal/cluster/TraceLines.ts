/**
 * The lines of a test's trace, and their text. `TraceLog` records them. Each line begins with its time in
 * milliseconds, and is one of two kinds:
 *
 * - A _node line_ shows a node's state in columns, followed by an event, a decision or a message. `<< n2`
 *   marks a message from n2, and `>> n2` one to n2.
 * - A _note_ is free text, such as an injected fault, a call to a service, or a line that the test's code has
 *   logged.
 */
import * as LogEntry from "@effect-raft/core/LogEntry"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import { Kind, type NodeState, PeerMessage } from "@effect-raft/core/unstable"

/** What a node line is about. It is printed as its `_tag`, if it has one, followed by its other fields. */
export type Details = object

/** The node that a line is about, and the test's function that turns its commands into text. */
export interface Source {
  readonly address: string
  readonly describeCommand: ((command: Uint8Array) => string) | undefined
}

export interface NodeLine {
  readonly millis: number
  readonly source: Source
  /** The node's state at that time. States are immutable, so it need not be copied. */
  readonly state: NodeState.NodeState
  /** The direction and the peer of a message, such as `<< n2 `. Empty for other lines. */
  readonly prefix: string
  readonly details: Details
}

export interface Note {
  readonly millis: number
  readonly who: string
  readonly text: string
}

export type Line = NodeLine | Note

export const isNote = (line: Line): line is Note => "who" in line

export const formatLine = (line: Line): string => {
  const time = line.millis.toFixed(3).padStart(12)
  const text = isNote(line) ? `${line.who.padEnd(4)} ${line.text}` : formatNodeLine(line)
  return `${time} ${text}`
}

/** Node, role, term, vote, commit index and last index, and then what happened. */
const formatNodeLine = ({ details, prefix, source, state }: NodeLine): string =>
  [
    source.address.padEnd(4),
    state.role._tag.padEnd(12),
    `term ${state.currentTerm}`.padEnd(8),
    `vote ${state.votedFor ?? "-"}`.padEnd(8),
    `commit ${state.commitIndex}`.padEnd(11),
    `last ${state.log.lastIndex}`.padEnd(9),
    prefix + formatFields(details, source)
  ].join(" ")

/**
 * Decodes what the state machines add to Raft, and Raft treats as opaque. The number of one of their kinds of
 * entries becomes its name, and an `ApplicationMessage` becomes the message in its payload.
 */
const decodeOpaque = (details: { readonly _tag?: string }): { readonly _tag?: string } => {
  if ("kind" in details) {
    const kindName = Object.entries(Kind).find(([, code]) => code === details.kind)?.[0]
    if (kindName !== undefined) return Object.assign({}, details, { kind: kindName })
  }
  const message = details as RaftMessage
  return message._tag === "ApplicationMessage" ? (PeerMessage.decode(message.payload) ?? details) : details
}

/** Formats an object as `Tag name=value name=value`, without the fields that are `undefined`. */
const formatFields = (details: { readonly _tag?: string }, source: Source): string => {
  const { _tag, ...fields } = decodeOpaque(details)
  return [
    ...(_tag === undefined ? [] : [_tag]),
    ...Object.entries(fields).flatMap(([name, value]) =>
      value === undefined ? [] : [`${name}=${formatValue(value, source)}`]
    )
  ].join(" ")
}

const formatValue = (value: unknown, source: Source): string => {
  if (value === null) return "-"
  if (typeof value !== "object") return typeof value === "string" ? value : JSON.stringify(value)
  if (Array.isArray(value)) return `[${value.map((item) => formatValue(item, source)).join(" ")}]`
  if (value instanceof Uint8Array) return `${value.byteLength}B`
  // A block of entries is recognized by its `offsets`.
  if ("offsets" in value) return formatBlock(value as LogEntry.EntryBlock)
  // An untagged object with a payload is an applied command or a proposal. Show only the command, because a
  // proposal also holds the Deferred of its caller.
  if ("payload" in value && !("_tag" in value)) return formatCommand(value.payload as Uint8Array, source)
  return `(${formatFields(value, source)})`
}

/**
 * Catches an exception of `describeCommand`. A trace is read when something has gone wrong, and the cause may
 * be a command that the test's decoder refuses. The function gets a copy, so that it cannot change the log.
 */
const formatCommand = (command: Uint8Array, { describeCommand }: Source): string => {
  try {
    return describeCommand?.(new Uint8Array(command)) ?? `${command.byteLength}B`
  } catch (error) {
    return `${command.byteLength}B (describeCommand throws ${String(error)})`
  }
}

/**
 * `3..9@2` means the entries 3 to 9, all of term 2. In `3..9@2-4`, the first has term 2 and the last term 4.
 */
const formatBlock = (block: LogEntry.EntryBlock): string => {
  const terms = block.firstTerm === block.lastTerm ? block.firstTerm : `${block.firstTerm}-${block.lastTerm}`
  return `${block.firstIndex}..${LogEntry.lastIndex(block)}@${terms}`
}
