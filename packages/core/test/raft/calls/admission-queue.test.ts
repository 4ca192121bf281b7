import { expect, it } from "vitest"
import { AdmissionQueue } from "../../../src/internal/raft/calls/AdmissionQueue.ts"

/** A queue with a limit of 3 s, and 200 calls that have arrived 10 ms apart. The calls are their arrival times. */
const filled = () => {
  const queue = new AdmissionQueue<number>(3000)
  const places = Array.from({ length: 200 }, (_, i) => queue.add(10 * i, 10 * i))
  queue.onAnswered(1000)
  return { queue, places }
}

it("serves in the order of arrival, and refuses nobody, while callers wait", () => {
  const { queue } = filled()
  expect(queue.takeOverdue(2999)).toEqual([])
  expect([queue.take()?.call, queue.take()?.call, queue.size]).toEqual([0, 10, 198])
})

it("refuses a call at the limit, without shedding the others for a few such calls", () => {
  const { queue } = filled()
  expect(queue.takeOverdue(3020)).toEqual([0, 10, 20])
  expect(queue.waitLimitMillis(3020)).toBe(3000)
})

it("sheds the calls that have waited for a quarter of the patience once many callers give up", () => {
  const { places, queue } = filled()
  for (const place of places.slice(0, 30)) queue.onAbandoned(place, place.arrivedMillis + 2000)
  expect(queue.waitLimitMillis(2300)).toBe(500)
  expect(queue.takeOverdue(2300).at(-1)).toBe(1800)
  expect(queue.take()?.call).toBe(1810)
})

it("counts a caller who gives up after the call has started, because that work is wasted", () => {
  const { queue } = filled()
  for (let i = 0; i < 60; i++) {
    const place = queue.take()!
    queue.onAnswered()
    expect(queue.onAbandoned(place, place.arrivedMillis + 2000)).toBe(false)
  }
  expect(queue.waitLimitMillis(2600)).toBe(500)
})

it("sheds when many calls reach the limit, also if no caller says that it has left", () => {
  const { queue } = filled()
  expect(queue.takeOverdue(3400)).toHaveLength(200)
})

it("stops shedding by itself, however much it refuses", () => {
  const { places, queue } = filled()
  for (const place of places.slice(0, 30)) queue.onAbandoned(place, place.arrivedMillis + 2000)
  for (let nowMillis = 2300; nowMillis < 4300; nowMillis += 10) {
    queue.add(nowMillis, nowMillis)
    queue.takeOverdue(nowMillis)
  }
  expect(queue.waitLimitMillis(4300)).toBe(3000)
})

it("draws no conclusion from callers who leave long before their turn, or from a few at the front", () => {
  const { places, queue } = filled()
  for (const place of [...places.slice(150), ...places.slice(0, 5)]) queue.onAbandoned(place, 2000)
  expect([queue.size, queue.waitLimitMillis(2000)]).toEqual([145, 3000])
})

it("never sheds a call that has waited for less than 100 ms", () => {
  const queue = new AdmissionQueue<number>(3000)
  const places = Array.from({ length: 20 }, () => queue.add(0, 0))
  for (const place of places.slice(0, 10)) queue.onAbandoned(place, 90)
  expect(queue.takeOverdue(99)).toEqual([])
  expect(queue.takeOverdue(100)).toHaveLength(10)
})

it("refuses a new call at once only while it sheds, and only if the call would not get its turn", () => {
  const { places, queue } = filled()
  expect(queue.shedsNewCall(2000, 0.1)).toBe(false)
  for (const place of places.slice(0, 30)) queue.onAbandoned(place, place.arrivedMillis + 2000)
  expect([queue.shedsNewCall(2300, 0.1), queue.shedsNewCall(2300, 1)]).toEqual([true, false])
})
