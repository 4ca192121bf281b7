/**
 * Tests what the page of the _template_, the ticket shop in examples/shop, says about seats and failed
 * clicks. `tests/release/shop-page.e2e.test.ts` tests the same page in a browser.
 */
import type { ApiError } from "@effect-raft/web/ApiError"
import { expect, it } from "@effect/vitest"
import * as Display from "../../examples/shop/page/display.ts"
import { NotHeld, SeatTaken } from "../../examples/shop/src/contract.ts"

const seat = "A5"

/** A click on which the page has given up after two minutes. */
const gaveUp = (goal: Display.Failure["goal"], outcome: ApiError["outcome"]): Display.Failure => ({
  seat,
  goal,
  error: { _tag: "ApiError", status: 504, outcome, message: "No server responded in time." }
})

it.each([
  [{ status: "held", isMine: true, isPending: true }, "pending", "Waiting for the shop to confirm A5."],
  [{ status: "held", isMine: true }, "mine", "You are holding A5."],
  [{ status: "paying", isMine: true, isPending: true }, "pending", "Waiting for the shop to confirm A5."],
  [{ status: "paying", isMine: true }, "paying", "Processing your payment for A5."],
  [{ status: "sold", isMine: true }, "bought", "You have bought A5."]
] as const)("the guest's seat %j has the look %s, and the message %s", (fields, look, message) => {
  const seats = [{ seat, ...fields }]
  expect(Display.toLook(seats, seat)).toBe(look)
  expect(Display.summarize(seats)).toBe(message)
})

it("somebody else's seat looks sold only when it is paid", () => {
  expect(Display.toLook([{ seat, status: "paying", isMine: false }], seat)).toBe("held")
  expect(Display.toLook([{ seat, status: "sold", isMine: false }], seat)).toBe("sold")
})

it("after an expired hold or a declined card, the message does not name the seat", () => {
  // Both delete the seat's row, and then another guest can take the seat.
  expect(Display.summarize([])).not.toContain(seat)
  expect(Display.summarize([{ seat, status: "held", isMine: false }])).not.toContain(seat)
})

it("a purchase that gives up names its seat, and says whether it may have been bought", () => {
  expect(Display.describeFailure(gaveUp("bought", "none"), "mine", false)).toMatch(/A5 could not be bought/)
  expect(Display.describeFailure(gaveUp("bought", "unknown"), "mine", false)).toMatch(/may have bought A5/)
})

it("a purchase in doubt is explained when the shop is back without it, and forgotten when it shows up", () => {
  const failure = gaveUp("bought", "unknown")
  expect(Display.isOutdated(failure, "mine")).toBe(false)
  expect(Display.describeFailure(failure, "mine", true)).toMatch(/does not list A5 as bought by you/)
  expect(Display.isOutdated(failure, "paying")).toBe(true)
  expect(Display.isOutdated(failure, "bought")).toBe(true)
})

it("a second attempt that has had no effect does not hide that the first may have bought the seat", () => {
  const inDoubt = gaveUp("bought", "unknown")
  expect(Display.isOutdated(inDoubt, "pending")).toBe(false)
  expect(Display.addFailure([inDoubt], gaveUp("bought", "none"))).toEqual([inDoubt])
})

it("a failed purchase replaces the failed hold of its own seat, and not that of another", () => {
  const other = { ...gaveUp("held", "none"), seat: "B1" }
  const purchase = gaveUp("bought", "none")
  expect(Display.addFailure([gaveUp("held", "unknown"), other], purchase)).toEqual([other, purchase])
})

it("the page says that somebody else has a seat only for as long as they do", () => {
  const taken: Display.Failure = { seat, goal: "held", error: new SeatTaken() }
  expect(Display.isOutdated(taken, "held")).toBe(false)
  expect(Display.describeFailure(taken, "held", true)).toMatch(/somebody else has taken A5/)
  expect(Display.isOutdated(taken, "free")).toBe(true)

  const expired: Display.Failure = { seat, goal: "bought", error: new NotHeld() }
  expect(Display.describeFailure(expired, "sold", true)).toMatch(/somebody else has taken A5/)
  expect(Display.describeFailure(expired, "free", true)).toMatch(/A5 could not be bought.*not holding it/)
})
