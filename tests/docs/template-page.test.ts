/**
 * Tests what the page of the _template_, the ticket shop in examples/shop, says about seats, failed clicks
 * and lost seats. `tests/release/shop-page.e2e.test.ts` tests the same page in a browser.
 */
import type { ApiError } from "@effect-raft/web/ApiError"
import { describe, expect, it } from "@effect/vitest"
import * as Display from "../../examples/shop/page/display.ts"
import * as Notices from "../../examples/shop/page/notices.ts"
import { NotHeld, SeatTaken } from "../../examples/shop/src/contract.ts"

const seat = "A5"

it.each([
  [{ status: "held", isMine: true, isPending: true }, "pending", "Waiting for the shop to confirm A5."],
  [{ status: "held", isMine: true }, "mine", "You are holding A5. Click a seat again to give it back."],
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

it("after an expired hold or a declined card, the summary does not name the seat", () => {
  // Both delete the seat's row, and then another guest can take the seat.
  expect(Display.summarize([])).not.toContain(seat)
  expect(Display.summarize([{ seat, status: "held", isMine: false }])).not.toContain(seat)
})

// The answers of `Seats` for each look of the seat.
const free: Display.View["seats"] = []
const mine = [{ seat, status: "held", isMine: true }] as const
const paying = [{ seat, status: "paying", isMine: true }] as const
const theirs = [{ seat, status: "held", isMine: false }] as const
const pendingPurchase = [{ ...paying[0], isPending: true }]
const pendingGiveBack = [{ ...theirs[0], isPending: true }]

type Step = (state: Notices.State) => Notices.State

/** A part of the page's view changes. */
const sees =
  (change: Partial<Display.View>): Step =>
  (state) =>
    Notices.observe(state, { ...state.view, ...change })
const outage = sees({ isConnected: false })
const recovery = sees({ isConnected: true })

const fails =
  (goal: Notices.Goal, error: Notices.ClickError, failedSeat = seat): Step =>
  (state) =>
    Notices.addFailure(state, failedSeat, goal, error)

/** A click on which the page has given up after two minutes. */
const givesUp = (goal: Notices.Goal, outcome: ApiError["outcome"], failedSeat = seat): Step =>
  fails(goal, { _tag: "ApiError", status: 504, outcome, message: "No server responded in time." }, failedSeat)

/** The notices of a page that is loaded with `view`, and then goes through the steps. One on each line. */
const noticesAfter = (view: Partial<Display.View>, ...steps: ReadonlyArray<Step>): string => {
  const loaded = Notices.start({ seats: free, orders: [], isConnected: true, ...view })
  const state = steps.reduce((current, step) => step(current), loaded)
  return state.notices.map((notice) => Notices.describe(notice, state.view)).join("\n")
}

describe("a purchase that gives up in an outage", () => {
  const after = (...steps: ReadonlyArray<Step>) => noticesAfter({ seats: mine }, outage, ...steps)
  const inDoubt = givesUp("bought", "unknown")

  it("names its seat, and says whether it may have been bought", () => {
    expect(after(givesUp("bought", "none"))).toMatch(/A5 could not be bought/)
    expect(after(inDoubt)).toMatch(/may have bought A5/)
  })

  it("is explained when the shop is back without it, and forgotten when it shows up", () => {
    expect(after(inDoubt, recovery)).toMatch(/does not list A5 as bought by you/)
    expect(after(inDoubt, recovery, sees({ seats: paying }))).toBe("")
  })

  it("is not in doubt again in the next outage, where a click clears it", () => {
    expect(after(inDoubt, recovery, outage)).toBe(after(inDoubt, recovery))
    expect(after(inDoubt, recovery, outage, Notices.dismiss)).toBe("")
  })

  it("stays in doubt after a second attempt that has had no effect", () => {
    const attempt = [Notices.dismiss, sees({ seats: pendingPurchase }), sees({ seats: mine })]
    expect(after(inDoubt, ...attempt, givesUp("bought", "none"))).toBe(after(inDoubt))
  })

  it("replaces the failed hold of its own seat, and not that of another", () => {
    const holds = [givesUp("held", "none", "B1"), givesUp("held", "unknown")]
    expect(noticesAfter({}, outage, ...holds, givesUp("bought", "none")).split("\n")).toEqual([
      expect.stringContaining("B1 could not be held"),
      expect.stringContaining("A5 could not be bought")
    ])
  })
})

it("the page says that somebody else has a seat only for as long as they do", () => {
  const taken = fails("held", new SeatTaken())
  expect(noticesAfter({ seats: theirs }, taken)).toMatch(/somebody else has taken A5/)
  expect(noticesAfter({ seats: theirs }, taken, sees({ seats: free }), sees({ seats: theirs }))).toBe("")

  const notHeld = fails("bought", new NotHeld())
  expect(noticesAfter({ seats: theirs }, notHeld)).toMatch(/somebody else has taken A5/)
  expect(noticesAfter({ seats: free }, notHeld)).toMatch(/A5 could not be bought.*not holding it/)
})

describe("a hold", () => {
  const after = (...steps: ReadonlyArray<Step>) => noticesAfter({ seats: mine }, ...steps)

  it("that expires is reported, even if somebody else has the seat at once, until it is held again", () => {
    expect(after(sees({ seats: free }))).toMatch(/hold on A5 has ended/)
    expect(after(sees({ seats: theirs }))).toMatch(/hold on A5 has ended/)
    expect(after(sees({ seats: free }), sees({ seats: mine }))).toBe("")
  })

  it("that ends without a click in this tab may have been given back in another", () => {
    expect(after(sees({ seats: free }))).toMatch(/gave it back in another tab/)
  })

  it("that is bought or given back is not reported", () => {
    expect(after(sees({ seats: paying }))).toBe("")
    expect(after(sees({ seats: pendingGiveBack }), sees({ seats: free }))).toBe("")
  })

  it("that could not be given back is reported for as long as the guest has it", () => {
    const failure = givesUp("given back", "none")
    expect(after(failure)).toMatch(/A5 could not be given back/)
    expect(after(failure, sees({ seats: paying }))).toBe("")
  })
})

describe("a declined payment", () => {
  const declined = { orderId: 1, seat, status: "failed" } as const
  const laterOrder = { orderId: 2, seat: "B1", status: "paid" } as const
  const decline = sees({ seats: free, orders: [declined, laterOrder] })

  it("is reported, even if the page has never seen the order before, and a later one is paid", () => {
    expect(noticesAfter({ seats: mine }, decline)).toMatch(/^Your payment for A5 was declined[^\n]*$/)
  })

  it("does not return after a click", () => {
    expect(noticesAfter({ seats: paying }, decline, Notices.dismiss, outage, recovery)).toBe("")
  })

  it("is not reported again after a reload", () => {
    expect(noticesAfter({ orders: [declined] })).toBe("")
    expect(noticesAfter({ orders: [declined, laterOrder] })).toBe("")
  })
})
