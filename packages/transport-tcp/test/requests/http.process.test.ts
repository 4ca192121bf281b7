/** How requests over real sockets end for the port's queue. */
import { once } from "node:events"
import { createServer } from "node:http"
import { type AddressInfo, createConnection } from "node:net"
import { expect, it, onTestFinished, vi } from "vitest"
import { queueHttpRequests } from "../../src/internal/requests/HttpRequests.ts"
import { RequestQueue } from "../../src/internal/requests/RequestQueue.ts"

it("requests whose body never comes keep no other request out of a busy port", async () => {
  let started = 0
  const server = createServer((request, response) => {
    started++
    request.resume().on("end", () => response.end())
  })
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
  const post = (body: string) => {
    const socket = createConnection((server.address() as AddressInfo).port, "127.0.0.1").setEncoding("utf8")
    socket
      .on("error", () => undefined)
      .write(`POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n${body}`)
    return socket
  }
  for (let count = 0; count < 100; count++) post("")
  await vi.waitFor(() => expect(started).toBe(100), { timeout: 30_000 })
  expect(await once(post("{}"), "data")).toEqual([expect.stringMatching(/^HTTP\/1.1 200/)])
})
