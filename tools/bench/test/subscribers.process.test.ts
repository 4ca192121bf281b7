/** Tests the subscribers of the benchmark's live queries against a WebSocket server of the test's own. */
import * as Fragments from "@effect-raft/web/internal/Fragments"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import type { AddressInfo } from "node:net"
import { WebSocketServer } from "ws"
import type * as Stack from "../src/postgres/Stack.ts"
import * as Subscribers from "../src/postgres/Subscribers.ts"

it.live("a subscriber skips a server's sign of life, and joins the fragments of an answer", () =>
  Effect.gen(function* () {
    const value = [{ version: 7, text: "x".repeat(Fragments.maxLength) }]
    const answer = JSON.stringify({ _tag: "Chunk", requestId: 0, values: [{ results: [{ id: 1, value }] }] })
    const server = yield* Effect.acquireRelease(
      Effect.sync(() => new WebSocketServer({ host: "127.0.0.1", port: 0 })),
      (server) => Effect.sync(() => server.close())
    )
    server.on("connection", (socket) => {
      for (const frame of [Fragments.empty, ...Fragments.split(answer)]) socket.send(frame)
    })
    yield* Effect.promise(() => once(server, "listening"))
    const { port } = server.address() as AddressInfo
    const app = { id: "n1", clientAddress: `127.0.0.1:${port}` } as Stack.App

    const versions: Array<number> = []
    const subscribers = yield* Subscribers.make
    yield* subscribers.open([{ app, owner: 1, onVersion: (version) => versions.push(version) }])

    expect(versions).toEqual([7])
    expect(subscribers.countFailures()).toBe(0)
  })
)
