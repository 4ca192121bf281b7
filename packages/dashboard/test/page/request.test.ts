/** What the page says when an answer is missing, or comes from a proxy. */
import { afterEach, assert, describe, it, vi } from "vitest"
import * as Request from "../../page/request.ts"

afterEach(() => vi.unstubAllGlobals())

const answer = (respond: () => Promise<Response>) => vi.stubGlobal("fetch", respond)

describe("an answer that is not JSON", () => {
  it("has the status in its sentence, and says only of a change that it may have been made", async () => {
    answer(async () => new Response("<html>", { status: 502 }))
    const problem = "The response has status 502 and is not JSON"
    assert.deepStrictEqual(await Request.get("/kv", {}), { problem })
    assert.deepStrictEqual(await Request.writeValue("/kv/a", undefined), {
      problem: `${problem}. The change may have been made`
    })
  })
})

describe("a missing answer", () => {
  it("is not taken for a result if the server has only sent its beginning", async () => {
    answer(async () => new Response(""))
    assert.deepStrictEqual(await Request.get("/kv", {}), {
      problem: "The response has status 200 and is not JSON"
    })
  })

  it("leaves open only whether a change was made", async () => {
    answer(() => Promise.reject(new TypeError("fetch failed")))
    assert.deepStrictEqual(await Request.get("/kv", {}), { problem: "The server did not respond" })
    assert.deepStrictEqual(await Request.post("/faults", {}), {
      problem: "The server did not respond. The change may have been made"
    })
  })
})

it("requests go below the path of the page, because a proxy may have given it one", async () => {
  const paths: Array<string> = []
  vi.stubGlobal("fetch", async (path: string) => {
    paths.push(new URL(path, "http://proxy/raft/").pathname)
    return Response.json({})
  })
  await Request.get("/kv", {})
  await Request.post("/faults", {})
  assert.deepStrictEqual(paths, ["/raft/kv", "/raft/faults"])
})

it("only a server error that says so had no effect", async () => {
  answer(async () => Response.json({ message: "upstream timed out" }, { status: 504 }))
  assert.deepStrictEqual(await Request.writeValue("/kv/a", undefined), {
    problem: "upstream timed out. The change may have been made"
  })
  answer(async () => Response.json({ message: "no leader", outcome: "none" }, { status: 503 }))
  assert.deepStrictEqual(await Request.writeValue("/kv/a", undefined), { problem: "no leader" })
})

it("a refusal is told in the words of the server", async () => {
  answer(async () => Response.json({ error: "Refused", message: "n1 is ended" }, { status: 409 }))
  assert.deepStrictEqual(await Request.post("/faults", {}), { problem: "n1 is ended" })
  answer(async () =>
    Response.json({ message: "the leader stepped down", outcome: "unknown" }, { status: 504 })
  )
  assert.deepStrictEqual(await Request.writeValue("/kv/a", undefined), {
    problem: "the leader stepped down. The change may have been made"
  })
})

it("an error in JSON without a message is described by its status", async () => {
  answer(async () => Response.json({ error: "Bad Gateway" }, { status: 502 }))
  assert.deepStrictEqual(await Request.get("/kv", {}), { problem: "The response has status 502" })
  assert.deepStrictEqual(await Request.writeValue("/kv/a", undefined), {
    problem: "The response has status 502. The change may have been made"
  })
})
