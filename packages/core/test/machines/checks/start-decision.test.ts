/**
 * Tests `decide`, the pure function that says what a starting node does after it has compared its state with
 * its peers' (see docs/decisions/start-check.md). The node continues (`Pass`), or stops because its database
 * differs (`Diverged`) or because an in-memory state does (`Reject`). With `RejectAndRecord`, it also notes
 * the rejection on its disk.
 */
import { expect, it } from "vitest"
import { decide } from "../../../src/internal/machines/checks/StartCheck.ts"

// The results of the comparison.
/** Some peer has a different state, but this node may well be the one that is right. */
const differs = { isSame: false, isRefuted: false, outvotedBy: undefined }
const same = { ...differs, isSame: true }
/** A majority, or a peer that has passed its own start check, has a different state. */
const refuted = { ...differs, isRefuted: true }
const outvoted = { ...refuted, outvotedBy: ["n2", "n3"] }

// The situations of the node.
const ordinary = { acceptsHistory: false, hasSavedEarly: false, wasRejected: false }
/** The operator has set `acceptHistory`, to accept whatever state this node's handlers compute. */
const accepting = { ...ordinary, acceptsHistory: true }
const acceptingAfterRejection = { ...accepting, wasRejected: true }
/** The node has taken a snapshot before the comparison, so a wrong state may be on its disk. */
const savedEarly = { ...ordinary, hasSavedEarly: true }

// Where the difference is.
const inDatabase = true
const inMemory = false

it("a different state passes only with acceptHistory, and a different database never does", () => {
  expect(decide(same, ordinary, inDatabase)).toBe("Pass")
  expect(decide(differs, ordinary, inMemory)).toBe("Reject")
  expect(decide(refuted, accepting, inMemory)).toBe("Pass")
  expect(decide(differs, accepting, inDatabase)).toBe("Diverged")
})

it("acceptHistory does not help against a majority, or if a rejected state is refuted again", () => {
  expect(decide(outvoted, accepting, inMemory)).toBe("Reject")
  expect(decide(refuted, acceptingAfterRejection, inMemory)).toBe("Reject")
  expect(decide(differs, acceptingAfterRejection, inMemory)).toBe("Pass")
})

it("a rejection is recorded only if the state was both saved and refuted", () => {
  expect(decide(refuted, savedEarly, inMemory)).toBe("RejectAndRecord")
  expect(decide(differs, savedEarly, inMemory)).toBe("Reject")
  expect(decide(refuted, ordinary, inMemory)).toBe("Reject")
})
