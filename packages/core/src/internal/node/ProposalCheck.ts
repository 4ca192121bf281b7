/**
 * Checks proposals that arrive as bytes, from a client or from another node. An entry that cannot be decoded must not
 * get into the log, because every node would stop when it applies the entry.
 */
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import { CommandTooLarge, InvalidCommand, messageOf, VersionNotActive } from "../../RaftError.ts"
import type { Proposal } from "../calls/Proposals.ts"
import { checkAt, type Machine } from "../model/Machine.ts"
import * as SessionRecord from "../sessions/SessionRecord.ts"

/** The commands that a node accepts. */
export interface AcceptedCommands<Command> {
  readonly config: ResolvedConfig
  readonly machine: Pick<
    Machine<Command, unknown, unknown>,
    "command" | "decodeAt" | "sinceVersion" | "version"
  >
  /** The version of the state machine that the group runs. */
  readonly machineVersion: () => number
}

type Problem = CommandTooLarge | InvalidCommand | VersionNotActive

/** Why the proposal is not accepted, or `undefined`. */
export const problemWith = <Command>(
  { kind, payload }: Proposal,
  accepted: AcceptedCommands<Command>
): Problem | undefined => {
  if (kind === "Command") return problemWithCommand(payload, accepted)
  const detail = SessionRecord.problemOf(payload)
  if (detail !== undefined) return new InvalidCommand({ detail })
  const record = SessionRecord.decode(payload)
  return record._tag === "Command" ? problemWithCommand(record.command, accepted) : undefined
}

const problemWithCommand = <Command>(
  bytes: Uint8Array,
  { config: { maxCommandBytes: maxBytes }, machine, machineVersion }: AcceptedCommands<Command>
): Problem | undefined => {
  if (bytes.byteLength > maxBytes) return new CommandTooLarge({ bytes: bytes.byteLength, maxBytes })
  try {
    const command = machine.command.decode(bytes)
    const needed = machine.sinceVersion?.(command) ?? 0
    const current = machineVersion()
    if (needed > current) return new VersionNotActive({ needed, current })
    checkAt(machine, current, bytes)
    return undefined
  } catch (cause) {
    return new InvalidCommand({ detail: messageOf(cause) })
  }
}
