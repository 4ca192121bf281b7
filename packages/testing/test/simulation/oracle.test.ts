/** Tests of the simulator's oracle, which compares the clients' results with the applied commands. */
import { describe, expect, it } from "vitest"
import type { LogEntry } from "@effect-raft/core/internal/raft/model/LogEntry"
import type { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import type { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as Oracle from "../../src/internal/simulation/Oracle.ts"

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

const acknowledged = (client: number, text: string, index: number): Oracle.Attempt => ({
  client,
  payload: bytes(text),
  outcome: { _tag: "Acknowledged", index: index as LogIndex }
})
const unknown = (client: number, text: string): Oracle.Attempt => ({
  client,
  payload: bytes(text),
  outcome: { _tag: "Unknown" }
})
const none = (client: number, text: string): Oracle.Attempt => ({
  client,
  payload: bytes(text),
  outcome: { _tag: "None" }
})

/** The commands that were applied from index 1 on; an empty one is the no-op of a leader. */
const log =
  (...texts: ReadonlyArray<string>) =>
  (index: LogIndex): LogEntry | undefined => {
    const text = texts[index - 1]
    return text === undefined
      ? undefined
      : {
          index,
          term: 1 as Term,
          kind: text === "" ? "NoOp" : "Command",
          machine: 1,
          payload: bytes(text),
          timestampMillis: 10 * index
        }
  }

describe("the clients' results are compared with the applied commands", () => {
  it("succeeds if all results are correct", () => {
    const attempts = [
      acknowledged(1, "a", 2),
      unknown(2, "b"),
      unknown(2, "c"),
      none(1, "d"),
      acknowledged(1, "a", 4)
    ]
    expect(Oracle.check(attempts, log("", "a", "c", "a"))).toBeUndefined()
  })

  it.each([
    ["is missing", [acknowledged(1, "a", 3)], log("", "a")],
    ["was replaced by another", [acknowledged(1, "a", 1)], log("b")]
  ])("an acknowledged command %s", (_, attempts, applied) => {
    expect(Oracle.check(attempts, applied)).toMatch(/client 1 was acknowledged at index \d, but is not there/)
  })

  it("two commands cannot have the same index, even if they are equal", () => {
    expect(Oracle.check([acknowledged(1, "a", 1), acknowledged(2, "a", 1)], log("a", "a"))).toBe(
      "clients 1 and 2 both received index 1"
    )
  })

  it.each([
    ["was not proposed", [], log("a")],
    ["has failed", [none(1, "a")], log("a")],
    ["was acknowledged once and applied twice", [acknowledged(1, "a", 1)], log("a", "a")],
    ["was proposed once and applied twice", [unknown(1, "a")], log("a", "a")]
  ])("an applied command %s", (_, attempts, applied) => {
    expect(Oracle.check(attempts, applied)).toMatch(
      /the command a was applied \d times without an acknowledgement/
    )
  })

  it("a client's commands are in the order in which they were acknowledged", () => {
    expect(Oracle.check([acknowledged(1, "b", 2), acknowledged(1, "a", 1)], log("a", "b"))).toBe(
      "client 1 received index 1 after index 2"
    )
  })

  it("timestamps do not decrease", () => {
    const applied = log("a", "b")
    const turned = (index: LogIndex): LogEntry | undefined => {
      const entry = applied(index)
      return entry === undefined ? undefined : { ...entry, timestampMillis: 100 - entry.timestampMillis }
    }
    expect(Oracle.check([unknown(1, "a"), unknown(1, "b")], turned)).toBe(
      "the entry at index 2 has the timestamp 80 ms, but the previous entry has 90 ms"
    )
  })
})
