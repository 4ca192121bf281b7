/**
 * The machine of the cluster tests: a list of everything that was ever proposed, so that a test can see
 * what was applied, in which order, and how often.
 */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/StateMachine.ts"

export class Journal extends StateMachine.Service<Journal>()("test/Journal", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Append: {
      payload: { text: Schema.String },
      /** The number of commands before this one. */
      success: Schema.Int,
      apply: (journal, { text }) => ({ state: [...journal, text], success: journal.length })
    }
  }
}) {}

export const append = (text: string) => ({ _tag: "Append", text }) as const

/** The bytes of an `Append`, which are the same for all test machines that have this command. */
export const encodeText = (text: string): Uint8Array => Journal.internals.machine.command.encode(append(text))

export const decodeText = (bytes: Uint8Array): string =>
  (Journal.internals.machine.command.decode(bytes) as StateMachine.CommandOf<typeof Journal>).text

export const decodeCount = (reply: Uint8Array): number =>
  Journal.internals.machine.decodeReply("Append", reply).value as number

/** Its part of a snapshot without sessions. */
export const journalSection = {
  name: Journal.key,
  version: 0,
  signatureHash: 0,
  sessionBytes: 0,
  scheduleBytes: 0
}
