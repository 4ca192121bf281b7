/**
 * Tests how a connection of the client protocol writes to a real socket. Senders offer _items_ (requests or
 * answers) to an _outbox_. The connection's writer fiber takes them from there, and combines them into
 * frames.
 *
 * The other end is a raw socket, which the test reads or leaves unread. There is no handshake and no node.
 */
import * as NodeEvents from "node:events"
import * as NodeNet from "node:net"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ClientFrame from "../../src/internal/clients/ClientFrame.ts"
import { FrameReader } from "../../src/internal/frames/FrameReader.ts"
import * as Connection from "../../src/internal/net/Connection.ts"
import * as Outbox from "../../src/internal/net/Outbox.ts"
import { notRequired } from "../../src/internal/tls/Proof.ts"

const { frameTypes } = ClientFrame

const mebibyte = 1024 * 1024

/** What has arrived at the raw socket. */
interface Arrived {
  /** How many items each frame had. */
  readonly itemsPerFrame: Array<number>
  readonly items: Array<{ id: number; firstByte: number | undefined; byteLength: number }>
}

/**
 * Opens a connection whose writer fiber runs, and returns it with its outbox and with the raw socket at its
 * other end. By default, a frame may have any number of items.
 */
const openConnection = Effect.fnUntraced(function* ({ maxFrameItems }: { maxFrameItems?: number } = {}) {
  const server = NodeNet.createServer()
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
  server.listen(0, "127.0.0.1")
  yield* Effect.promise(() => NodeEvents.once(server, "listening"))
  const { port } = server.address() as NodeNet.AddressInfo
  const accepted = NodeEvents.once(server, "connection")
  const sender = NodeNet.connect({ port, host: "127.0.0.1", noDelay: true })
  const [receiver] = (yield* Effect.promise(() => accepted)) as [NodeNet.Socket]
  yield* Effect.addFinalizer(() => Effect.sync(() => receiver.destroy()))
  sender.on("error", () => undefined)

  // Nothing is sent back, so the limit of the reader can be 0.
  const connection = yield* Connection.open({ socket: sender, proof: notRequired }, new FrameReader(0))
  const outbox = yield* Outbox.make(ClientFrame.format(frameTypes.Requests, maxFrameItems))
  yield* Effect.forkScoped(Connection.run(connection, { onFrame: () => undefined, outbox }))
  return { connection, outbox, receiver }
})

/** Reads until `count` items have arrived. It skips pings, and throws if a frame has a bad checksum. */
const readItems = (receiver: NodeNet.Socket, count: number): Effect.Effect<Arrived> =>
  Effect.callback((resume) => {
    const arrived: Arrived = { itemsPerFrame: [], items: [] }
    const reader = new FrameReader(16 * mebibyte)
    receiver.on("data", (chunk: Uint8Array) => {
      reader.feed(chunk)
      while (reader.next()) {
        if (reader.type === frameTypes.Ping) continue
        let itemCount = 0
        ClientFrame.decode(reader, (id, _kind, bytes) => {
          itemCount += 1
          arrived.items.push({ id, firstByte: bytes[0], byteLength: bytes.byteLength })
        })
        arrived.itemsPerFrame.push(itemCount)
      }
      if (arrived.items.length === count) resume(Effect.succeed(arrived))
    })
    receiver.resume()
  })

/** The byte with which an item is filled. It differs between neighbors, so that overwritten bytes show. */
const fillByteOf = (id: number): number => id % 251

const itemOf = (id: number, bytes = 8): ClientFrame.FrameItem => ({
  id,
  kind: 1,
  bytes: new Uint8Array(bytes).fill(fillByteOf(id))
})

it.live("items offered in one tick are sent in one frame", () =>
  Effect.gen(function* () {
    const { outbox, receiver } = yield* openConnection()
    for (let id = 0; id < 150; id++) outbox.offer(itemOf(id))
    yield* outbox.drained.await
    for (let id = 150; id < 300; id++) outbox.offer(itemOf(id))
    const { items, itemsPerFrame } = yield* readItems(receiver, 300)
    assert.deepStrictEqual(itemsPerFrame, [150, 150])
    assert.deepStrictEqual(
      items.map(({ id }) => id),
      Array.from({ length: 300 }, (_, id) => id)
    )
  })
)

it.live("a frame has no more items than the other end accepts", () =>
  Effect.gen(function* () {
    const { outbox, receiver } = yield* openConnection({ maxFrameItems: 100 })
    for (let id = 0; id < 250; id++) outbox.offer(itemOf(id))
    const { itemsPerFrame } = yield* readItems(receiver, 250)
    assert.deepStrictEqual(itemsPerFrame, [100, 100, 50])
  })
)

it.live("a large item is sent in a frame of its own", () =>
  Effect.gen(function* () {
    const { outbox, receiver } = yield* openConnection()
    // Items share a frame only up to 256 KiB.
    for (const bytes of [8, 8, mebibyte, 8]) outbox.offer(itemOf(1, bytes))
    const { itemsPerFrame } = yield* readItems(receiver, 4)
    assert.deepStrictEqual(itemsPerFrame, [2, 1, 1])
  })
)

// A node's watchdog disconnects a client that has stopped reading. It relies on `activity.hasWritten`, so
// that flag must not wait for the end of a huge frame.
it.live("the connection reports progress while the other end has read only a part of a large frame", () =>
  Effect.gen(function* () {
    const { connection, outbox, receiver } = yield* openConnection()
    // The receiver stops after 8 MiB, and the rest is more than the operating system's buffers hold.
    outbox.offer(itemOf(1, 64 * mebibyte))
    yield* Effect.callback<void>((resume) => {
      receiver.on("data", () => {
        if (receiver.bytesRead < 8 * mebibyte) return
        receiver.pause()
        resume(Effect.void)
      })
    })
    assert.isTrue(connection.activity.hasWritten)
    assert.strictEqual(outbox.length, 1, "the frame is still being written")
  })
)

// The writer fiber reuses its buffer, but a socket that cannot send yet still refers to the bytes in it.
it.live("items arrive intact although the other end was not reading while they were written", () =>
  Effect.gen(function* () {
    const { outbox, receiver } = yield* openConnection()

    // Write about 14 MiB, which is more than the operating system's buffers hold, one item per tick.
    receiver.pause()
    const count = 600
    const bytes = 24 * 1024
    for (let id = 0; id < count; id++) {
      outbox.offer(itemOf(id, bytes))
      // Mix in some pings, which are whole frames but go through the same buffer.
      if (id % 100 === 0) outbox.offer(ClientFrame.ping)
      yield* Effect.yieldNow
    }
    assert.isAbove(outbox.length, 0, "the other end is behind")

    // Now read it all.
    const { items } = yield* readItems(receiver, count)
    assert.deepStrictEqual(
      items,
      Array.from({ length: count }, (_, id) => ({ id, firstByte: fillByteOf(id), byteLength: bytes }))
    )
    yield* outbox.drained.await
    assert.strictEqual(outbox.bytes, 0)
  })
)
