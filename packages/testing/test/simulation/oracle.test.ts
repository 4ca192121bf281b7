/**
 * Tests of the simulator's _oracle_. At the end of a run, it compares the outcomes that clients have received
 * for their commands with the log entries that the nodes have applied. `Oracle.check` describes the first
 * contradiction, or returns `undefined`.
 *
 * No simulation runs here: both the clients' _attempts_ and the log are written by hand, and a command is a
 * single letter.
 */
import { describe, expect, it } from "vitest"
import type { LogEntry } from "@effect-raft/core/internal/raft/model/LogEntry"
import type { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import type { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as Oracle from "../../src/internal/simulation/Oracle.ts"

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

/** The client was told that its command was applied at `index`. */
const acknowledged = (client: number, text: string, index: number): Oracle.Attempt => ({
  client,
  payload: bytes(text),
  outcome: { _tag: "Acknowledged", index: index as LogIndex }
})

/** The client does not know the outcome, so its command may be in the log once, or not at all. */
const unknown = (client: number, text: string): Oracle.Attempt => ({
  client,
  payload: bytes(text),
  outcome: { _tag: "Unknown" }
})

/** The client was told that its command had no effect, so it must not be in the log. */
const refused = (client: number, text: string): Oracle.Attempt => ({
  client,
  payload: bytes(text),
  outcome: { _tag: "None" }
})

/** Stands for the entry without a command that a new leader appends. */
const noOp = ""

/** A log in which these commands were applied from index 1 on, with the timestamps 10 ms, 20 ms and so on. */
const log =
  (...texts: ReadonlyArray<string>) =>
  (index: LogIndex): LogEntry | undefined => {
    const text = texts[index - 1]
    return text === undefined
      ? undefined
      : {
          index,
          term: 1 as Term,
          kind: text === noOp ? "NoOp" : "Command",
          machine: 1,
          payload: bytes(text),
          timestampMillis: 10 * index
        }
  }

describe("the oracle", () => {
  it("accepts a log that agrees with every outcome", () => {
    const attempts = [
      acknowledged(1, "a", 2),
      unknown(2, "b"),
      unknown(2, "c"),
      refused(1, "d"),
      acknowledged(1, "a", 4)
    ]
    // Of the two commands with an unknown outcome, only "c" was applied. "a" was sent twice, and applied
    // twice.
    expect(Oracle.check(attempts, log(noOp, "a", "c", "a"))).toBeUndefined()
  })

  it.each([
    ["is missing from the log", [acknowledged(1, "a", 3)], log(noOp, "a")],
    ["was replaced by another", [acknowledged(1, "a", 1)], log("b")]
  ])("reports an acknowledged command that %s", (_, attempts, applied) => {
    expect(Oracle.check(attempts, applied)).toMatch(/client 1 was acknowledged at index \d, but is not there/)
  })

  it("reports two commands that were acknowledged with the same index, even if they are equal", () => {
    expect(Oracle.check([acknowledged(1, "a", 1), acknowledged(2, "a", 1)], log("a", "a"))).toBe(
      "clients 1 and 2 both received index 1"
    )
  })

  it.each([
    ["no client has sent", [], log("a")],
    ["was refused", [refused(1, "a")], log("a")],
    ["was acknowledged once and applied twice", [acknowledged(1, "a", 1)], log("a", "a")],
    ["was sent once with an unknown outcome, and applied twice", [unknown(1, "a")], log("a", "a")]
  ])("reports a command in the log that %s", (_, attempts, applied) => {
    expect(Oracle.check(attempts, applied)).toMatch(
      /the command a was applied \d times without an acknowledgement/
    )
  })

  it("reports a client whose later command is in the log before its earlier one", () => {
    expect(Oracle.check([acknowledged(1, "b", 2), acknowledged(1, "a", 1)], log("a", "b"))).toBe(
      "client 1 received index 1 after index 2"
    )
  })

  it("reports an entry whose timestamp is earlier than that of the entry before it", () => {
    const applied = log("a", "b")
    // Turns the timestamps 10 and 20 into 90 and 80.
    const withFallingTimestamps = (index: LogIndex): LogEntry | undefined => {
      const entry = applied(index)
      return entry === undefined ? undefined : { ...entry, timestampMillis: 100 - entry.timestampMillis }
    }
    expect(Oracle.check([unknown(1, "a"), unknown(1, "b")], withFallingTimestamps)).toBe(
      "the entry at index 2 has the timestamp 80 ms, but the previous entry has 90 ms"
    )
  })
})
