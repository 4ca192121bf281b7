/** An HTTP server on loopback whose answers a test makes up, to imitate a node or a proxy. */
import * as Effect from "effect/Effect"
import { once } from "node:events"
import { createServer, type IncomingMessage, type ServerResponse } from "node:http"
import type { AddressInfo } from "node:net"
import { buffer } from "node:stream/consumers"

/** If it throws or rejects, the server closes the connection without an answer. */
export type Handler = (request: Request) => Response | Promise<Response>

/** Returns the server's URL. The server runs until the Scope closes. */
export const start = Effect.fnUntraced(function* (handler: Handler, port: number = 0) {
  const server = createServer((incoming, outgoing) => {
    answer(handler, incoming, outgoing).catch((error: Error) => outgoing.destroy(error))
  })
  yield* Effect.acquireRelease(
    Effect.promise(() => once(server.listen(port, "127.0.0.1"), "listening")),
    () => Effect.sync(() => server.close().closeAllConnections())
  )
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
})

const answer = async (handler: Handler, incoming: IncomingMessage, outgoing: ServerResponse) => {
  const { headers, method = "GET", url = "/" } = incoming
  const request = new Request(new URL(url, `http://${headers.host}`), {
    method,
    headers: headers as Record<string, string>,
    body: method === "GET" ? null : await buffer(incoming)
  })
  const response = await handler(request)
  const body = await response.bytes()
  outgoing.writeHead(response.status, Object.fromEntries(response.headers)).end(body)
}
