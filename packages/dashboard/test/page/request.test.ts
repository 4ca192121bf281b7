/**
 * Tests the HTTP requests of the dashboard's page (`request.ts`) against a fake `fetch`. Most tests are about
 * the `problem` of a failed request, which is the text that the user sees. If a write has failed with an
 * unknown outcome, that text must warn that the change may have been made.
 */
import { afterEach, assert, beforeEach, describe, it, vi } from "vitest"
import * as Request from "../../page/request.ts"
import * as state from "../../page/state.ts"

afterEach(() => vi.unstubAllGlobals())

/** Makes `respond` the answer to all further requests. */
const answerWith = (respond: () => Promise<Response>) => vi.stubGlobal("fetch", respond)

// One read and two writes. Their paths don't matter to the fake.
const readKeys = () => Request.get("/kv", {})
const deleteKey = () => Request.writeValue("/kv/a", undefined)
const postFault = () => Request.post("/faults", {})

/** The answer to a write that has failed with this message, and may have taken effect. */
const unknownOutcome = (message: string): Request.Failure => ({
  problem: `${message}. The change may have been made`,
  isOutcomeUnknown: true
})

describe("an answer that is not JSON", () => {
  it("is described by its status, with a warning only for a write", async () => {
    answerWith(async () => new Response("<html>", { status: 502 }))
    const problem = "The response has status 502 and is not JSON"
    assert.deepStrictEqual(await readKeys(), { problem })
    assert.deepStrictEqual(await deleteKey(), unknownOutcome(problem))
  })

  it("is a problem even with the status 200, as when a response is cut off after its headers", async () => {
    answerWith(async () => new Response(""))
    assert.deepStrictEqual(await readKeys(), { problem: "The response has status 200 and is not JSON" })
  })
})

describe("an error in JSON", () => {
  it("with a 5xx status warns that a write may have been made, unless it states the outcome `none`", async () => {
    // An error of a proxy states no outcome.
    answerWith(async () => Response.json({ message: "upstream timed out" }, { status: 504 }))
    assert.deepStrictEqual(await deleteKey(), unknownOutcome("upstream timed out"))

    answerWith(async () =>
      Response.json({ message: "the leader stepped down", outcome: "unknown" }, { status: 504 })
    )
    assert.deepStrictEqual(await deleteKey(), unknownOutcome("the leader stepped down"))

    answerWith(async () => Response.json({ message: "no leader", outcome: "none" }, { status: 503 }))
    assert.deepStrictEqual(await deleteKey(), { problem: "no leader" })
  })

  it("with a 4xx status is shown as the server's message, without a warning", async () => {
    answerWith(async () => Response.json({ error: "Refused", message: "n1 is ended" }, { status: 409 }))
    assert.deepStrictEqual(await postFault(), { problem: "n1 is ended" })
  })

  it("whose body is null is described by its status", async () => {
    answerWith(async () => Response.json(null, { status: 403 }))
    assert.deepStrictEqual(await deleteKey(), { problem: "The response has status 403" })
  })

  it("without a message is described by its status", async () => {
    answerWith(async () => Response.json({ error: "Bad Gateway" }, { status: 502 }))
    assert.deepStrictEqual(await readKeys(), { problem: "The response has status 502" })
    assert.deepStrictEqual(await deleteKey(), unknownOutcome("The response has status 502"))
  })
})

it("a network error is reported as a server that did not respond, with a warning only for a write", async () => {
  answerWith(() => Promise.reject(new TypeError("fetch failed")))
  assert.deepStrictEqual(await readKeys(), { problem: "The server did not respond" })
  assert.deepStrictEqual(await postFault(), unknownOutcome("The server did not respond"))
})

describe("a server that refuses a write only after a minute", () => {
  beforeEach(() => {
    vi.useFakeTimers()
    // The real function does not use the fake timers, so a fixed timeout would go unnoticed.
    vi.spyOn(AbortSignal, "timeout").mockImplementation((millis) => {
      const controller = new AbortController()
      setTimeout(() => controller.abort(), millis)
      return controller.signal
    })
    vi.stubGlobal("fetch", (_: string, { signal }: RequestInit) => {
      const { promise, reject, resolve } = Promise.withResolvers<Response>()
      const refusal = Response.json({ message: "no leader", outcome: "none" }, { status: 503 })
      setTimeout(() => resolve(refusal), 60_000)
      signal?.addEventListener("abort", reject)
      return promise
    })
  })
  afterEach(() => {
    vi.useRealTimers()
    vi.restoreAllMocks()
    state.isLost.value = false
  })

  it("is waited for while its event stream is alive", async () => {
    const answer = deleteKey()
    await vi.advanceTimersByTimeAsync(60_000)
    assert.deepStrictEqual(await answer, { problem: "no leader" })
  })

  it("is given up on if its event stream is lost in the meantime", async () => {
    const answer = postFault()
    await vi.advanceTimersByTimeAsync(30_000)
    state.isLost.value = true
    await vi.advanceTimersByTimeAsync(30_000)
    assert.deepStrictEqual(await answer, unknownOutcome("The server did not respond"))
  })
})

it("if a proxy serves the page below a path such as /raft/, its requests go below that path too", async () => {
  const pageUrl = "http://proxy/raft/"
  const paths: Array<string> = []
  vi.stubGlobal("fetch", async (path: string) => {
    paths.push(new URL(path, pageUrl).pathname)
    return Response.json({})
  })
  await Request.get("/kv", {})
  await Request.post("/faults", {})
  assert.deepStrictEqual(paths, ["/raft/kv", "/raft/faults"])
})

it("reads and writes have the header that a node without TLS demands, beside their own", async () => {
  const sent: Array<Record<string, string>> = []
  vi.stubGlobal("fetch", async (_: string, { headers }: RequestInit) => {
    sent.push(Object.fromEntries(new Headers(headers)))
    return Response.json({})
  })
  await Request.get("/activity", {})
  await Request.post("/call", {})
  assert.deepStrictEqual(sent, [
    { "raft-request": "1" },
    { "raft-request": "1", "content-type": "application/json" }
  ])
})
