/** Checks that a tenant's URL cannot reach a server on this host, which the test starts itself. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { once } from "node:events"
import { type AddressInfo, createServer } from "node:net"
import { Internet, PublicInternet } from "./Internet.ts"

it.live("a server on loopback gets no connection, by its name or by its address", () =>
  Effect.gen(function* () {
    let connections = 0
    const server = createServer((socket) => {
      connections++
      socket.destroy()
    })
    yield* Effect.addFinalizer(() => Effect.promise(() => server[Symbol.asyncDispose]()))
    yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))
    const { port } = server.address() as AddressInfo

    const internet = yield* Internet
    const refusalOf = (host: string) => Effect.flip(internet.post(`https://${host}:${port}/`, "1", "{}"))
    assert.include((yield* refusalOf("localhost")).message, "no public IPv4 address")
    for (const host of ["127.0.0.1", "[::ffff:127.0.0.1]"])
      assert.include((yield* refusalOf(host)).message, "must be a name")
    assert.strictEqual(connections, 0)
  }).pipe(Effect.provide(PublicInternet))
)
