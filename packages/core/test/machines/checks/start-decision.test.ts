import { expect, it } from "vitest"
import { decide } from "../../../src/internal/machines/checks/StartCheck.ts"

const differs = { isSame: false, isRefuted: false, outvotedBy: undefined }
const refuted = { ...differs, isRefuted: true }
const plain = { acceptsHistory: false, hasSavedEarly: false, wasRejected: false }
const accepting = { ...plain, acceptsHistory: true }

it("a different state passes only with acceptHistory, and a different database never does", () => {
  expect(decide({ ...differs, isSame: true }, plain, true)).toBe("Pass")
  expect(decide(differs, plain, false)).toBe("Reject")
  expect(decide(refuted, accepting, false)).toBe("Pass")
  expect(decide(differs, accepting, true)).toBe("Diverged")
})

it("acceptHistory does not help against a majority, or a second refutation", () => {
  expect(decide({ ...refuted, outvotedBy: ["n2", "n3"] }, accepting, false)).toBe("Reject")
  expect(decide(refuted, { ...accepting, wasRejected: true }, false)).toBe("Reject")
  expect(decide(differs, { ...accepting, wasRejected: true }, false)).toBe("Pass")
})

it("a rejection is recorded only if the state was both saved and refuted", () => {
  expect(decide(refuted, { ...plain, hasSavedEarly: true }, false)).toBe("RejectAndRecord")
  expect(decide(differs, { ...plain, hasSavedEarly: true }, false)).toBe("Reject")
  expect(decide(refuted, plain, false)).toBe("Reject")
})
