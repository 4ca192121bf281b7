/** How requests over real sockets end for the port's queue. */
import { once } from "node:events"
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http"
import { type AddressInfo, createConnection } from "node:net"
import { expect, it, onTestFinished, vi } from "vitest"
import { queueHttpRequests } from "../../src/internal/requests/HttpRequests.ts"
import { RequestQueue } from "../../src/internal/requests/RequestQueue.ts"

/** Returns a function that opens a connection, and sends a request that announces a body of two bytes. */
const listen = async (server: Server) => {
  const queue = new RequestQueue({
    // With this clock no request stops counting because of its age.
    nowMillis: () => 0,
    afterInput: setImmediate,
    afterMillis: (task, millis) => void setTimeout(task, millis).unref(),
    isBusy: () => true,
    onRefused: () => undefined
  })
  queueHttpRequests(server, {
    queues: { reads: queue, writes: queue },
    classify: () => "writes",
    refusal: { status: 503, json: {} },
    onTooManyPipelined: () => undefined
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  onTestFinished(() => server.close().closeAllConnections())
  return (body: string) => {
    const socket = createConnection((server.address() as AddressInfo).port, "127.0.0.1").setEncoding("utf8")
    socket
      .on("error", () => undefined)
      .write(`POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n${body}`)
    return socket
  }
}

it("requests whose body never comes keep no other request out of a busy port", async () => {
  let started = 0
  const post = await listen(
    createServer((request, response) => {
      started++
      request.resume().on("end", () => response.end())
    })
  )
  for (let count = 0; count < 100; count++) post("")
  await vi.waitFor(() => expect(started).toBe(100), { timeout: 30_000 })
  expect(await once(post("{}"), "data")).toEqual([expect.stringMatching(/^HTTP\/1.1 200/)])
})

it("a caller that hangs up costs no stack trace, and the errors of the request's listeners keep theirs", async () => {
  const server = createServer()
  const socket = (await listen(server))("{}")
  const [request, response] = (await once(server, "request")) as [IncomingMessage, ServerResponse]
  const ofNode = once(request, "error")
  const ofListener = new Promise<Error>((resolve) => response.on("close", () => resolve(new Error("left"))))
  socket.destroy()
  expect(await ofNode).toMatchObject([{ stack: "Error: aborted" }])
  expect((await ofListener).stack).toContain("http.process.test.ts")
})

it("a caller can hang up while the limit of stack traces is read-only, as under --frozen-intrinsics", async () => {
  const server = createServer()
  const socket = (await listen(server))("{}")
  const [request] = (await once(server, "request")) as [IncomingMessage]
  Object.defineProperty(Error, "stackTraceLimit", { writable: false })
  onTestFinished(() => void Object.defineProperty(Error, "stackTraceLimit", { writable: true }))
  socket.destroy()
  expect(await once(request, "error")).toMatchObject([{ message: "aborted" }])
})
