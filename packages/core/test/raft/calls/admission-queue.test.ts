import { describe, expect, it } from "vitest"
import { AdmissionQueue } from "../../../src/internal/raft/calls/AdmissionQueue.ts"

/** A queue with 200 calls that have arrived 10 ms apart. The calls are their arrival times. */
const filled = () => {
  const dropped: Array<number> = []
  const queue = new AdmissionQueue<number>((waitedMillis) => dropped.push(waitedMillis))
  const places = Array.from({ length: 200 }, (_, i) => queue.add(10 * i, 10 * i))
  const take = (length: number) => Array.from({ length }, () => queue.take()?.call)
  return { queue, places, dropped, take }
}

it("serves in the order of arrival while callers wait", () => {
  const { queue, take } = filled()
  expect([take(3), queue.size]).toEqual([[0, 10, 20], 197])
})

it("gives four picks to the newest calls for a caller who gives up near the front, and reports it", () => {
  const { dropped, places, queue, take } = filled()
  expect(queue.abandon(places[1]!, 2000)).toBe(true)
  expect([take(6), dropped]).toEqual([[1990, 1980, 1970, 1960, 0, 20], [1990]])
})

it("counts a caller who gives up after the call has started, because that work is wasted", () => {
  const { dropped, queue, take } = filled()
  expect(queue.abandon(queue.take()!, 2000)).toBe(false)
  expect([take(1), dropped]).toEqual([[1990], []])
})

it("counts the calls that expire, because their callers may have left silently", () => {
  const { queue, take } = filled()
  expect([queue.expire(10), take(1)]).toEqual([[0, 10], [1990]])
})

it("draws no conclusion from callers who have waited for less than half as long as the oldest", () => {
  const { dropped, places, queue, take } = filled()
  for (const place of places.slice(101)) queue.abandon(place, 2000)
  expect([take(1), dropped]).toEqual([[0], []])
})

it("draws no conclusion from callers who leave within 100 ms", () => {
  const queue = new AdmissionQueue<number>()
  const places = Array.from({ length: 20 }, (_, i) => queue.add(i, 0))
  for (const place of places.slice(0, 10)) queue.abandon(place, 99)
  expect(queue.take()?.call).toBe(10)
})

it("is back in order after a quarter of its calls, however many callers have given up", () => {
  const { places, queue, take } = filled()
  for (const place of places.slice(0, 100)) queue.abandon(place, place.arrivedMillis + 2000)
  expect(take(26).slice(-2)).toEqual([1750, 1000])
})

describe("a flood", () => {
  /** Calls have arrived at the time 0, and some of their callers give up after 2 s. */
  const afterLosses = (waiting: number, losses: number) => {
    const queue = new AdmissionQueue<number>()
    const places = Array.from({ length: waiting }, () => queue.add(0, 0))
    for (const place of places.slice(0, losses)) queue.abandon(place, 2000)
    /** Returns how many of the calls were let in. */
    const offer = (length: number, nowMillis: number) =>
      Array.from({ length }).filter(() => !queue.refusesNew(nowMillis) && queue.add(nowMillis, nowMillis))
        .length
    return { queue, places, offer }
  }

  it.each([
    { waiting: 2000, losses: 1000 },
    { waiting: 50_000, losses: 127 }
  ])("does not begin if $losses of $waiting callers give up", ({ losses, waiting }) => {
    expect(afterLosses(waiting, losses).offer(1000, 2000)).toBe(1000)
  })

  it("lets 256 new calls wait, and one more for each that is served", () => {
    const { offer, queue } = afterLosses(3000, 128)
    expect(offer(1000, 2000)).toBe(256)
    expect([queue.take()?.call, offer(1000, 2000)]).toEqual([2000, 1])
  })

  it("ends when all callers have left", () => {
    const { offer, places, queue } = afterLosses(3000, 128)
    for (const place of places) queue.abandon(place, 2000)
    expect(offer(1000, 2000)).toBe(1000)
  })

  it("ends a second after the last refusal", () => {
    const { offer } = afterLosses(3000, 128)
    expect([offer(300, 2500), offer(300, 3499), offer(300, 4499)]).toEqual([256, 0, 300])
  })

  it("ends ten seconds after the last loss, however many calls it refuses", () => {
    const { offer } = afterLosses(3000, 128)
    for (let nowMillis = 2000; nowMillis < 11_500; nowMillis += 500) offer(300, nowMillis)
    expect([offer(1, 11_999), offer(1, 12_000)]).toEqual([0, 1])
  })
})
