/**
 * Tests a client that sends commands over a slow link. A client closes its connection after two seconds in
 * which nothing has arrived. Normally the node's pongs prevent that, but here the client's pings wait behind
 * its own commands. So the node sends a pong unasked when 4 KiB more have arrived (`confirmUploads` in
 * `ClientWatchdog.ts`).
 *
 * The transport, the listener and the sockets are real. The node is fake, the slow link is a proxy, and time
 * is a `TestClock`.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Net from "node:net"
import { makePlainTransport } from "../support/ClientLayers.ts"
import { portOf, quietly, serveRaw } from "../support/Peers.ts"
import { clientService, listen, machineName, nodeHandshake } from "../support/SilentNode.ts"

/** Lets the event loop deliver what was written to loopback sockets. */
const settle = Effect.replicateEffect(
  Effect.promise(() => new Promise(setImmediate)),
  10
)

interface Upload {
  readonly commandCount: number
  readonly commandBytes: number
  /** The speed of the link from the client to the node. The other direction has no limit. */
  readonly bytesPerSecond: number
}

/**
 * Sends commands to a node that never answers them, and runs the link for ten seconds. Returns how many
 * commands have reached the node, and whether the client has lost its connection.
 */
const upload = Effect.fnUntraced(function* ({ bytesPerSecond, commandBytes, commandCount }: Upload) {
  const result = { takenCommands: 0, isLost: false }
  const address = yield* listen(
    {},
    {
      ...clientService,
      accept: (client) => ({
        ...clientService.accept(client),
        take: (requests) => {
          result.takenCommands += requests.length
        }
      })
    }
  )

  // Put the proxy between the client and the node.
  const toNode = Net.connect({ host: "127.0.0.1", port: portOf(address), noDelay: true })
  // A listener that stops waits for clients with unanswered requests, so let it see the close first.
  yield* Effect.addFinalizer(() =>
    Effect.andThen(
      Effect.sync(() => toNode.destroy()),
      settle
    )
  )
  /** The bytes that wait for the link. It is `undefined` during the handshake, which passes at full speed. */
  let held: Buffer | undefined
  const endpoint = yield* serveRaw(({ socket }) => {
    toNode.pipe(socket.setNoDelay())
    socket.on("data", (chunk: Buffer) => {
      if (held === undefined) toNode.write(chunk)
      else held = Buffer.concat([held, chunk])
    })
  })
  const handler = {
    onAnswers: () => undefined,
    onLost: () => {
      result.isLost = true
    }
  }
  const transport = yield* makePlainTransport()
  const { send } = yield* transport.connect({
    ...nodeHandshake,
    machineName,
    endpoint,
    handler
  })

  // The client sends all its commands, and the proxy holds them back.
  held = Buffer.alloc(0)
  for (let id = 0; id < commandCount; id++) {
    send({ _tag: "Propose", id, command: new Uint8Array(commandBytes) })
    yield* settle
  }

  // The proxy passes them on, in steps of a tenth of a second.
  for (let tenths = 0; tenths < 100; tenths++) {
    toNode.write(held.subarray(0, bytesPerSecond / 10))
    held = held.subarray(bytesPerSecond / 10)
    yield* Effect.andThen(settle, TestClock.adjust("100 millis"))
  }
  return { ...result }
}, quietly)

// Both uploads take six seconds, which is three times the client's idle timeout.
it.effect.each([
  { what: "one large command", commandCount: 1, commandBytes: 900_000, bytesPerSecond: 150_000 },
  { what: "many small commands", commandCount: 120, commandBytes: 500, bytesPerSecond: 10_000 }
])("a client keeps its connection while it uploads $what for six seconds", (options) =>
  Effect.gen(function* () {
    assert.deepEqual(yield* upload(options), { takenCommands: options.commandCount, isLost: false })
  })
)

// At these speeds, fewer than 4 KiB arrive within the client's idle timeout, so the node sends no pong in
// time.
it.effect.each([0, 1_000])("a client gives up a link that carries only %i bytes a second", (bytesPerSecond) =>
  Effect.gen(function* () {
    const { isLost } = yield* upload({ commandCount: 1, commandBytes: 900_000, bytesPerSecond })
    assert.isTrue(isLost)
  })
)
