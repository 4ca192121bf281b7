/**
 * Tests `RequestQueue`, which decides when the requests of a port may start.
 *
 * The queue is real, and runs on a model of the event loop. A _tick_ is one iteration of that loop. The
 * model's clock advances only when a request starts, by a fixed cost, or when a test moves it.
 *
 * A request is _shed_ if it is refused, or if its caller gives up because the queue is too long. The queue is
 * _saturated_ while its oldest request has waited for 250 ms or more.
 */
import { describe, expect, it } from "vitest"
import { type EndRequest, RequestQueue } from "../../src/internal/requests/RequestQueue.ts"

// These four numbers mirror private constants of `RequestQueue` and `ConcurrencyLimit`.
/** How many requests may run while the event loop is busy, if none has been answered recently. */
const baseLimit = 64
/** While requests start without waiting, the queue checks their time budget of 5 ms only after this many. */
const requestsPerClockRead = 16
const maxWaitingRequests = 8192
const maxWaitMillis = 10_000

interface Request {
  readonly sentMillis: number
  /** A request stays "started" when it is answered. It becomes "left" when its caller gives up. */
  state: "waiting" | "started" | "refused" | "left"
  /** Tells the queue that the request has ended. It is `undefined` if the request was refused on arrival. */
  end?: EndRequest | undefined
}

/** Creates a queue on a model of the event loop, in which starting a request takes `costMillis`. */
const makeLoop = ({ costMillis }: { readonly costMillis: number }) => {
  const loop = {
    nowMillis: 0,
    isBusy: false,
    /** How many requests the queue has reported as shed. */
    shed: 0,
    /** What the next tick runs. The model ignores the delay of a timer. */
    tasks: [] as Array<() => void>,
    /** All requests that have been sent, oldest first. */
    requests: [] as Array<Request>
  }
  const queue = new RequestQueue({
    nowMillis: () => loop.nowMillis,
    afterInput: (task) => loop.tasks.push(task),
    afterMillis: (task) => loop.tasks.push(task),
    isBusy: () => loop.isBusy,
    onShed: () => {
      loop.shed++
    }
  })

  /**
   * Passes a new request to the queue, as a port does. `isFirst` makes it the first request of its
   * connection. Once it has started, it runs until the test ends it, for example in `onStart`.
   */
  const send = ({ isFirst = false, onStart = (_: Request) => {} } = {}) => {
    const request: Request = { sentMillis: loop.nowMillis, state: "waiting" }
    loop.requests.push(request)
    const start = () => {
      request.state = "started"
      loop.nowMillis += costMillis
      onStart(request)
    }
    const refuse = () => {
      request.state = "refused"
    }
    if (!isFirst) request.end = queue.tryStart()
    if (request.end !== undefined) {
      start()
      return request
    }
    request.end = isFirst ? queue.addFirst({ start, refuse }) : queue.add({ start, refuse })
    if (request.end === undefined) refuse()
    return request
  }
  const sendMany = (length: number) => Array.from({ length }, () => send())

  /** Makes the caller of a request give up. */
  const leave = (request: Request) => {
    request.state = "left"
    request.end?.("abandoned")
  }

  const count = (state: Request["state"]) => loop.requests.filter((request) => request.state === state).length

  const tick = (times = 1) => {
    for (let done = 0; done < times; done++) {
      for (const task of loop.tasks.splice(0)) task()
    }
  }

  const tickUntilNoneWaits = () => {
    // `count` looks at every request, so we don't call it after each tick.
    while (count("waiting") > 0) tick(100)
    // The queue needs a few more ticks to reset `isSaturated`.
    tick(3)
  }

  return { loop, queue, send, sendMany, leave, tick, tickUntilNoneWaits, count }
}

it("while the event loop is mostly idle, new requests start immediately, however many are still running", () => {
  const { count, queue, sendMany, tick } = makeLoop({ costMillis: 0.1 })
  // The 20 requests of a tick take 2 ms, which is within its time budget. None of them ever ends.
  for (let round = 0; round < 1000; round++) {
    expect(sendMany(20).at(-1)!.state).toBe("started")
    tick()
  }
  expect(count("started")).toBe(20_000)
  expect(queue.isSaturated).toBe(false)
})

describe("while the event loop is busy", () => {
  /**
   * Sends 1,000 requests to a busy loop, so that the first `baseLimit` run and the others wait. They are so
   * cheap that only the limit holds them back. `settle` runs enough ticks for the queue to react to a
   * change.
   */
  const startBusy = () => {
    const model = makeLoop({ costMillis: 0.001 })
    model.loop.isBusy = true
    const requests = model.sendMany(1000)
    const settle = () => model.tick(5)
    settle()
    return { ...model, requests, settle }
  }

  it("64 requests may run, and each recent answer raises that limit by one", () => {
    const { count, requests, settle } = startBusy()
    expect(count("started")).toBe(baseLimit)

    const answered = requests.slice(0, baseLimit)
    for (const { end } of answered) end!("answered")
    settle()
    const raisedLimit = baseLimit + answered.length
    expect(count("started")).toBe(answered.length + raisedLimit)
  })

  it("a running request whose caller leaves makes room for another, but does not raise the limit", () => {
    const { count, leave, requests, settle } = startBusy()
    requests.slice(0, baseLimit).forEach(leave)
    settle()
    // Those that have left no longer count as started, so these are all new.
    expect(count("started")).toBe(baseLimit)
  })

  it("once waiting callers give up, the newest requests start first, and none is refused", () => {
    const { count, leave, loop, requests, settle } = startBusy()
    // After half a second, the callers of all running requests give up, and those of the oldest waiting ones.
    const leftWhileWaiting = 36
    loop.nowMillis += 500
    requests.slice(0, baseLimit + leftWhileWaiting).forEach(leave)
    settle()

    const newest = requests.slice(-baseLimit)
    expect(newest.every(({ state }) => state === "started")).toBe(true)
    expect(count("started")).toBe(baseLimit)
    expect(count("refused")).toBe(0)
    expect(loop.shed).toBe(leftWhileWaiting)
  })

  it("a request counts towards the limit for at most two seconds, and the limit ends when the loop is idle", () => {
    const { count, loop, requests, settle } = startBusy()
    loop.nowMillis += 2000
    settle()
    expect(count("started")).toBe(2 * baseLimit)

    loop.isBusy = false
    settle()
    expect(count("started")).toBe(requests.length)
  })
})

it("a burst of requests starts in order, for a millisecond in each tick, and none is refused", () => {
  const { count, loop, queue, send, sendMany, tick, tickUntilNoneWaits } = makeLoop({ costMillis: 0.5 })

  // Requests start immediately, until the queue reads the clock and finds that the tick's time is used up.
  const burst = sendMany(5000)
  expect(count("started")).toBe(requestsPerClockRead)

  // From then on, a tick starts requests for one millisecond, which is enough for two.
  tick()
  expect(burst.findIndex(({ state }) => state === "waiting")).toBe(requestsPerClockRead + 2)

  // A new request does not overtake the waiting ones.
  expect(send().state).toBe("waiting")

  // The queue becomes saturated only when the wait exceeds 250 ms.
  expect(queue.isSaturated).toBe(false)
  while (loop.nowMillis < 300) tick()
  expect(queue.isSaturated).toBe(true)

  tickUntilNoneWaits()
  expect(count("started")).toBe(burst.length + 1)
  expect(loop.shed).toBe(0)
  expect(queue.isSaturated).toBe(false)
})

it("a request whose caller leaves while it waits never starts", () => {
  const { leave, sendMany, tickUntilNoneWaits } = makeLoop({ costMillis: 1 })
  // Only the first `requestsPerClockRead` start immediately, so the last one waits.
  const last = sendMany(20).at(-1)!
  leave(last)
  tickUntilNoneWaits()
  expect(last.state).toBe("left")
})

it("at three times its capacity, a port still uses 95% of it for timely answers, and refuses nothing afterwards", () => {
  // The capacity is one request in each millisecond.
  const { count, leave, loop, send, sendMany, tick, tickUntilNoneWaits } = makeLoop({ costMillis: 1 })
  const requestsPerMilli = 3
  const overloadMillis = 20_000
  const callerTimeoutMillis = 2000
  /** The time from the start of a request until its caller has the answer. */
  const answerMillis = 200

  let answeredInTime = 0
  const onStart = (request: Request) => {
    const isInTime = loop.nowMillis + answerMillis - request.sentMillis < callerTimeoutMillis
    if (isInTime) answeredInTime++
    request.end?.(isInTime ? "answered" : "abandoned")
  }

  /** The index of the oldest request whose timeout has not passed yet. */
  let nextToTimeOut = 0
  const leaveAfterTimeout = () => {
    while (loop.requests[nextToTimeOut]!.sentMillis <= loop.nowMillis - callerTimeoutMillis) {
      const request = loop.requests[nextToTimeOut]!
      if (request.state === "waiting") leave(request)
      nextToTimeOut++
    }
  }

  // The overload: before each tick, the callers send all requests that are due by the next millisecond.
  while (loop.nowMillis < overloadMillis) {
    const dueRequests = requestsPerMilli * (loop.nowMillis + 1)
    while (loop.requests.length < dueRequests) send({ onStart })
    leaveAfterTimeout()
    tick()
  }
  expect(answeredInTime / overloadMillis).toBeGreaterThan(0.95)

  // Of the 60,000 requests, about two thirds could not start. Each of those is reported as shed.
  tickUntilNoneWaits()
  expect(loop.shed).toBe(count("left") + count("refused"))
  expect(loop.shed).toBeGreaterThan(10_000)

  // Three seconds after the overload, a burst is served in full.
  loop.nowMillis += 3000
  const later = sendMany(1000)
  tickUntilNoneWaits()
  expect(later.every(({ state }) => state === "started")).toBe(true)
})

it("a request is refused if 8,192 others are waiting, or once it has waited for ten seconds", () => {
  const { count, loop, sendMany, tickUntilNoneWaits } = makeLoop({ costMillis: 1 })
  const startedImmediately = requestsPerClockRead
  const excess = 5
  sendMany(startedImmediately + maxWaitingRequests + excess)
  expect(count("refused")).toBe(excess)
  expect(loop.shed).toBe(excess)

  loop.nowMillis += maxWaitMillis
  tickUntilNoneWaits()
  expect(count("waiting")).toBe(0)
  expect(count("started")).toBe(startedImmediately)
  expect(loop.shed).toBe(excess + maxWaitingRequests)
})

// Node accepts only one connection in each tick. So in a load spike, the queue holds back the first request
// of each connection, which keeps the ticks short until all connections are accepted.
describe("while each tick accepts a connection", () => {
  it("the first request of each connection is held until a tick accepts none, but other requests start", () => {
    const { leave, queue, send, tick, tickUntilNoneWaits } = makeLoop({ costMillis: 0.1 })
    const firstRequests = Array.from({ length: 100 }, () => {
      queue.onConnection()
      const first = send({ isFirst: true })
      expect(send().state).toBe("started")
      tick()
      return first
    })
    expect(firstRequests.every(({ state }) => state === "waiting")).toBe(true)

    // No more connections arrive. Only the held requests whose callers are still there start.
    firstRequests.slice(0, 90).forEach(leave)
    tickUntilNoneWaits()
    expect(firstRequests.map(({ state }) => state)).toEqual([
      ...Array<string>(90).fill("left"),
      ...Array<string>(10).fill("started")
    ])
  })

  it("a held request starts anyway, in the first tick after it has waited for 250 ms", () => {
    const costMillis = 0.1
    const tickMillis = 100
    const { loop, queue, send, tick } = makeLoop({ costMillis })
    const first = send({ isFirst: true })
    // The limit of five seconds only keeps a failing test from running forever.
    while (first.state === "waiting" && loop.nowMillis < 5000) {
      queue.onConnection()
      tick()
      loop.nowMillis += tickMillis
    }
    // The request started in the tick at 300 ms, and the clock has advanced once more since.
    expect(loop.nowMillis).toBeCloseTo(300 + costMillis + tickMillis)
  })
})
