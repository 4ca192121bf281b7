/** A client's pings wait behind its own requests. The sockets are real, and the time is virtual. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Net from "node:net"
import { makePlainTransport } from "../support/ClientLayers.ts"
import { portOf, quietly, serveRaw } from "../support/Peers.ts"
import { clientService, listen, machineName, welcome } from "../support/SilentNode.ts"

/** Lets the event loop deliver what was written to loopback sockets. */
const settle = Effect.replicateEffect(
  Effect.promise(() => new Promise(setImmediate)),
  10
)

/** Sends commands for ten seconds to a node that never answers them. */
const upload = Effect.fnUntraced(function* (count: number, commandBytes: number, bytesPerSecond: number) {
  const result = { taken: 0, isLost: false }
  const address = yield* listen(
    {},
    {
      ...clientService,
      accept: (client) => ({
        ...clientService.accept(client),
        take: ({ length }) => void (result.taken += length)
      })
    }
  )
  const node = Net.connect({ host: "127.0.0.1", port: portOf(address), noDelay: true })
  // A node that stops waits on the clock for clients with unanswered requests, so it must see the close
  // first.
  yield* Effect.addFinalizer(() =>
    Effect.andThen(
      Effect.sync(() => node.destroy()),
      settle
    )
  )
  let held: Buffer | undefined
  const endpoint = yield* serveRaw(({ socket }) => {
    node.pipe(socket.setNoDelay())
    socket.on("data", (chunk: Buffer) => {
      if (held === undefined) node.write(chunk)
      else held = Buffer.concat([held, chunk])
    })
  })
  const handler = { onAnswers: () => undefined, onLost: () => void (result.isLost = true) }
  const { send } = yield* (yield* makePlainTransport()).connect({
    ...welcome,
    machineName,
    endpoint,
    handler
  })

  held = Buffer.alloc(0)
  for (let id = 0; id < count; id++) {
    send({ _tag: "Propose", id, command: new Uint8Array(commandBytes) })
    yield* settle
  }
  for (let tenths = 0; tenths < 100; tenths++) {
    node.write(held.subarray(0, bytesPerSecond / 10))
    held = held.subarray(bytesPerSecond / 10)
    yield* Effect.andThen(settle, TestClock.adjust("100 millis"))
  }
  return { ...result }
}, quietly)

it.effect.each([
  { what: "one large command", count: 1, bytes: 900_000, bytesPerSecond: 150_000 },
  { what: "many small commands", count: 120, bytes: 500, bytesPerSecond: 10_000 }
])(
  "a client keeps its connection while it uploads $what for six seconds",
  ({ bytes, bytesPerSecond, count }) =>
    Effect.map(upload(count, bytes, bytesPerSecond), (result) =>
      assert.deepEqual(result, { taken: count, isLost: false })
    )
)

it.effect.each([0, 1_000])("a client leaves a link that carries %i bytes a second", (bytesPerSecond) =>
  Effect.map(upload(1, 900_000, bytesPerSecond), ({ isLost }) => assert.isTrue(isLost))
)
