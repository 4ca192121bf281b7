/** The queue of a port, on a model of the event loop in which each request takes a fixed time. */
import { describe, expect, it } from "vitest"
import { type EndRequest, RequestQueue } from "../../src/internal/requests/RequestQueue.ts"

interface Sent {
  readonly sentMillis: number
  state: "waiting" | "started" | "refused" | "left"
  end?: EndRequest | undefined
}

const makeLoop = (costMillis: number) => {
  const loop = {
    nowMillis: 0,
    isBusy: false,
    reported: 0,
    tasks: [] as Array<() => void>,
    sent: [] as Array<Sent>
  }
  const queue = new RequestQueue({
    nowMillis: () => loop.nowMillis,
    afterInput: (task) => loop.tasks.push(task),
    afterMillis: (task) => loop.tasks.push(task),
    isBusy: () => loop.isBusy,
    onShed: () => loop.reported++
  })
  /** A request that has started never ends, unless `onStart` ends it. */
  const send = ({ isFirst = false, onStart = (_: Sent) => {} } = {}) => {
    const sent: Sent = { sentMillis: loop.nowMillis, state: "waiting" }
    loop.sent.push(sent)
    const start = () => {
      sent.state = "started"
      loop.nowMillis += costMillis
      onStart(sent)
    }
    const refuse = () => (sent.state = "refused")
    if (!isFirst && (sent.end = queue.tryStart())) start()
    else if (!(sent.end = isFirst ? queue.addFirst({ start, refuse }) : queue.add({ start, refuse })))
      refuse()
    return sent
  }
  const leave = (sent: Sent) => {
    sent.state = "left"
    sent.end?.("abandoned")
  }
  const tick = () => loop.tasks.splice(0).forEach((task) => task())
  const drain = () => {
    while (count("waiting") > 0) Array.from({ length: 100 }, tick)
    Array.from({ length: 3 }, tick)
  }
  const count = (state: Sent["state"]) => loop.sent.filter((sent) => sent.state === state).length
  const sendMany = (length: number) => Array.from({ length }, () => send())
  return { loop, queue, send, sendMany, leave, tick, drain, count }
}

it("while the event loop is mostly idle, requests that have started and only wait keep no other from starting at once", () => {
  const { count, queue, sendMany, tick } = makeLoop(0.1)
  for (let round = 0; round < 1000; round++) {
    expect(sendMany(20).at(-1)!.state).toBe("started")
    tick()
  }
  expect([count("started"), queue.isSaturated]).toEqual([20_000, false])
})

describe("while the event loop is busy", () => {
  const startBusy = () => {
    const made = makeLoop(0.001)
    made.loop.isBusy = true
    const sent = made.sendMany(1000)
    const settle = () => Array.from({ length: 5 }, made.tick)
    settle()
    return { ...made, sent, settle }
  }

  it("64 requests run, and as many more as were answered lately", () => {
    const { count, sent, settle } = startBusy()
    expect(count("started")).toBe(64)
    for (const { end } of sent.slice(0, 64)) end!("answered")
    settle()
    expect(count("started")).toBe(64 + 128)
  })

  it("a request that its caller has left frees its place, and does not raise the limit", () => {
    const { count, leave, sent, settle } = startBusy()
    sent.slice(0, 64).forEach(leave)
    settle()
    expect(count("started")).toBe(64)
  })

  it("once callers give up, the newest requests start, and none is refused", () => {
    const { count, leave, loop, sent, settle } = startBusy()
    loop.nowMillis += 500
    sent.slice(0, 100).forEach(leave)
    settle()
    expect(sent.slice(-64).every(({ state }) => state === "started")).toBe(true)
    expect([count("started"), count("refused"), loop.reported]).toEqual([64, 0, 36])
  })

  it("a request stops counting after two seconds, and all do once the event loop is idle", () => {
    const { count, loop, settle } = startBusy()
    loop.nowMillis += 2000
    settle()
    expect(count("started")).toBe(128)
    loop.isBusy = false
    settle()
    expect(count("started")).toBe(1000)
  })
})

it("a burst starts in order, a millisecond in each tick, and none of it is refused", () => {
  const { count, drain, loop, queue, send, sendMany, tick } = makeLoop(0.5)
  const burst = sendMany(5000)
  expect(count("started")).toBe(16)
  tick()
  expect(burst.findIndex(({ state }) => state === "waiting")).toBe(18)
  expect([send().state, queue.isSaturated]).toEqual(["waiting", false])
  while (loop.nowMillis < 300) tick()
  expect(queue.isSaturated).toBe(true)
  drain()
  expect([count("started"), loop.reported, queue.isSaturated]).toEqual([5001, 0, false])
})

it("a request whose caller leaves while it waits never starts", () => {
  const { drain, leave, sendMany } = makeLoop(1)
  const last = sendMany(20).at(-1)!
  leave(last)
  drain()
  expect(last.state).toBe("left")
})

it("at three times the capacity, most of the capacity is answered in time, and nothing is refused afterwards", () => {
  const { count, drain, leave, loop, send, sendMany, tick } = makeLoop(1)
  let [inTime, oldest] = [0, 0]
  const onStart = (sent: Sent) => {
    // The answer takes another 200 ms.
    const isInTime = loop.nowMillis + 200 - sent.sentMillis < 2000
    if (isInTime) inTime++
    sent.end?.(isInTime ? "answered" : "abandoned")
  }
  while (loop.nowMillis < 20_000) {
    for (const dueMillis = loop.nowMillis + 1; loop.sent.length < 3 * dueMillis;) send({ onStart })
    for (; loop.sent[oldest]!.sentMillis <= loop.nowMillis - 2000; oldest++)
      if (loop.sent[oldest]!.state === "waiting") leave(loop.sent[oldest]!)
    tick()
  }
  expect(inTime / 20_000).toBeGreaterThan(0.95)
  drain()
  expect(loop.reported).toBe(count("left") + count("refused"))
  expect(loop.reported).toBeGreaterThan(10_000)
  loop.nowMillis += 3000
  const later = sendMany(1000)
  drain()
  expect(later.every(({ state }) => state === "started")).toBe(true)
})

it("the queue is bounded in size and in time", () => {
  const { count, drain, loop, sendMany } = makeLoop(1)
  sendMany(16 + 8192 + 5)
  expect([count("refused"), loop.reported]).toEqual([5, 5])
  loop.nowMillis += 10_000
  drain()
  expect([count("waiting"), count("started"), loop.reported]).toEqual([0, 16, 5 + 8192])
})

describe("while each tick accepts a connection", () => {
  it("first requests are held and others start, until a tick finds no connection", () => {
    const { drain, leave, queue, send, tick } = makeLoop(0.1)
    const firsts = Array.from({ length: 100 }, () => {
      queue.onConnection()
      const first = send({ isFirst: true })
      expect(send().state).toBe("started")
      tick()
      return first
    })
    expect(firsts.every(({ state }) => state === "waiting")).toBe(true)
    firsts.slice(0, 90).forEach(leave)
    drain()
    expect(firsts.map(({ state }) => state)).toEqual([
      ...Array<string>(90).fill("left"),
      ...Array<string>(10).fill("started")
    ])
  })

  it("a first request starts after a quarter of a second", () => {
    const { loop, queue, send, tick } = makeLoop(0.1)
    const first = send({ isFirst: true })
    for (; first.state === "waiting" && loop.nowMillis < 5000; loop.nowMillis += 100) {
      queue.onConnection()
      tick()
    }
    expect(loop.nowMillis).toBeCloseTo(400.1)
  })
})
