/**
 * Tests `AdmissionQueue`, in which calls wait for a busy resource. The queue has no clock, so each test
 * passes it the times, in milliseconds.
 *
 * The queue normally serves the oldest call. A _loss_ is a caller who gives up after waiting for at least 100
 * ms, and at least half as long as the oldest call. It is a sign of overload, so it adds four _LIFO picks_:
 * turns in which the newest call is served, whose caller can still be answered in time. The picks are capped
 * at a quarter of the waiting calls.
 *
 * At 512 picks, which takes 128 losses, a _flood_ begins. During a flood, only 256 of the calls that have
 * arrived since its start may wait, and further ones are refused.
 */
import { describe, expect, it } from "vitest"
import { AdmissionQueue } from "../../../src/internal/raft/calls/AdmissionQueue.ts"

/**
 * A queue with 200 calls that have arrived at the times 0, 10, 20, … 1990. Each call is represented by its
 * arrival time, so 0 is the oldest and 1990 the newest.
 */
const makeFilledQueue = () => {
  /** For each loss that the queue has reported, how long the caller had waited. */
  const reportedWaits: Array<number> = []
  const queue = new AdmissionQueue<number>((waitedMillis) => reportedWaits.push(waitedMillis))
  // A place is the handle with which a call is abandoned.
  const places = Array.from({ length: 200 }, (_, i) => queue.add(10 * i, 10 * i))
  /** Takes this many calls, and returns them in the order in which the queue has served them. */
  const take = (count: number) => Array.from({ length: count }, () => queue.take()?.call)
  return { queue, places, reportedWaits, take }
}

describe("the order of service", () => {
  it("is the order of arrival while no caller gives up", () => {
    const { queue, take } = makeFilledQueue()
    expect(take(3)).toEqual([0, 10, 20])
    expect(queue.size).toBe(197)
  })

  it("prefers the four newest calls after a caller near the front gives up, and that loss is reported", () => {
    const { places, queue, reportedWaits, take } = makeFilledQueue()
    // The caller who arrived at 10 gives up at 2000.
    const wasWaiting = queue.abandon(places[1]!, 2000)
    expect(wasWaiting).toBe(true)
    expect(take(6)).toEqual([1990, 1980, 1970, 1960, 0, 20])
    expect(reportedWaits).toEqual([2000 - 10])
  })

  it("prefers the newest call after a caller gives up whose call has started, but that is not reported", () => {
    const { queue, reportedWaits, take } = makeFilledQueue()
    // The work on this call is wasted, which is a sign of overload too.
    const started = queue.take()!
    const wasWaiting = queue.abandon(started, 2000)
    expect(wasWaiting).toBe(false)
    expect(take(1)).toEqual([1990])
    expect(reportedWaits).toEqual([])
  })

  it("prefers the newest call after calls expire, because their callers may have left silently", () => {
    const { queue, take } = makeFilledQueue()
    // This removes the calls that arrived at 10 or earlier.
    expect(queue.expire(10)).toEqual([0, 10])
    expect(take(1)).toEqual([1990])
  })

  it("does not change if callers give up who have waited less than half as long as the oldest", () => {
    const { places, queue, reportedWaits, take } = makeFilledQueue()
    // These have waited for at most 990 ms, and the oldest for 2,000.
    for (const place of places.slice(101)) queue.abandon(place, 2000)
    expect(take(1)).toEqual([0])
    expect(reportedWaits).toEqual([])
  })

  it("does not change if callers give up within 100 ms", () => {
    const queue = new AdmissionQueue<number>()
    // The calls 0 to 19 all arrive at the time 0, and the first ten give up after 99 ms.
    const places = Array.from({ length: 20 }, (_, call) => queue.add(call, 0))
    for (const place of places.slice(0, 10)) queue.abandon(place, 99)
    expect(queue.take()?.call).toBe(10)
  })

  it("returns to the oldest call after a quarter of the calls, however many callers have given up", () => {
    const { places, queue, take } = makeFilledQueue()
    for (const place of places.slice(0, 100)) queue.abandon(place, place.arrivedMillis + 2000)
    // The 100 calls from 1000 to 1990 are left, so there are 25 LIFO picks: from 1990 down to 1750.
    expect(take(25).at(-1)).toBe(1750)
    expect(take(1)).toEqual([1000])
  })
})

describe("a flood", () => {
  /** When the callers give up, and so when a flood begins. */
  const lossMillis = 2000

  /** A queue in which `waiting` calls have arrived at the time 0, and `losses` of them have given up. */
  const afterLosses = ({ losses, waiting }: { readonly waiting: number; readonly losses: number }) => {
    const queue = new AdmissionQueue<number>()
    const places = Array.from({ length: waiting }, () => queue.add(0, 0))
    for (const place of places.slice(0, losses)) queue.abandon(place, lossMillis)
    /** Offers new calls, which are represented by their arrival time. Returns how many were let in. */
    const offer = (count: number, nowMillis: number) => {
      let admitted = 0
      for (let i = 0; i < count; i++) {
        if (queue.refusesNew(nowMillis)) continue
        queue.add(nowMillis, nowMillis)
        admitted += 1
      }
      return admitted
    }
    return { queue, places, offer }
  }

  /** A long queue with just enough losses for a flood. */
  const startFlood = () => afterLosses({ waiting: 3000, losses: 128 })

  it.each([
    // The queue is too short: a quarter of it is less than 512 picks.
    { waiting: 2000, losses: 1000 },
    // There is one loss too few.
    { waiting: 50_000, losses: 127 }
  ])("does not begin if $losses of $waiting callers give up", ({ losses, waiting }) => {
    expect(afterLosses({ waiting, losses }).offer(1000, lossMillis)).toBe(1000)
  })

  it("lets 256 new calls wait, and one more for each that is served", () => {
    const { offer, queue } = startFlood()
    expect(offer(1000, lossMillis)).toBe(256)
    expect(queue.take()?.call, "the call that is served is a new one").toBe(lossMillis)
    expect(offer(1000, lossMillis)).toBe(1)
  })

  it("ends when all callers have left", () => {
    const { offer, places, queue } = startFlood()
    for (const place of places) queue.abandon(place, lossMillis)
    expect(offer(1000, lossMillis)).toBe(1000)
  })

  it("ends a second after the last refusal", () => {
    const { offer } = startFlood()
    expect(offer(300, 2500)).toBe(256)
    expect(offer(300, 3499), "999 ms after a refusal").toBe(0)
    expect(offer(300, 4499), "1,000 ms after a refusal").toBe(300)
  })

  it("ends ten seconds after the last loss, however many calls it refuses", () => {
    const { offer } = startFlood()
    const endMillis = lossMillis + 10_000
    // Refusals every half second keep the flood going.
    for (let nowMillis = lossMillis; nowMillis < endMillis - 500; nowMillis += 500) offer(300, nowMillis)
    expect(offer(1, endMillis - 1)).toBe(0)
    expect(offer(1, endMillis)).toBe(1)
  })
})
