/**
 * Tests `LinkConnection`, which runs one end of a connection between two nodes after the handshake: its
 * keep-alives, how it batches and drops messages, and its checksums.
 *
 * There are no sockets. Each direction is a _pipe_ in memory, which a test can read, write or block in place
 * of the peer, and time is the `TestClock`'s. `numberedMessage(n)` is a short Raft message that carries the
 * number `n`.
 */
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { FrameReader } from "../../src/internal/frames/FrameReader.ts"
import * as Checksum from "../../src/internal/frames/Checksum.ts"
import * as FrameWriter from "../../src/internal/frames/FrameWriter.ts"
import * as MessageFrame from "../../src/internal/frames/MessageFrame.ts"
import type { Connection } from "../../src/internal/net/Connection.ts"
import { type About, ping, withChecksum } from "../../src/internal/peers/HandshakeFrames.ts"
import * as LinkConnection from "../../src/internal/peers/LinkConnection.ts"
import { notRequired } from "../../src/internal/tls/Proof.ts"
import { ConnectionLost } from "../../src/internal/tls/PeerError.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as TestClock from "effect/testing/TestClock"
import { frameOf, numberedMessage } from "../support/Peers.ts"
import { scaled } from "../../../../tools/vitest/Scale.ts"

/**
 * One direction of a connection. `written` records every write, and `unread` holds the writes that nobody has
 * read yet. While `writable` is closed, a write delivers its bytes but does not return, as if the socket's
 * buffer were now full.
 */
const makePipe = Effect.map(Queue.unbounded<Uint8Array>(), (unread) => ({
  written: [] as Array<Uint8Array>,
  unread,
  writable: Latch.makeUnsafe(true)
}))

type Pipe = Effect.Success<typeof makePipe>

/** A fake of the socket-backed `Connection` on which a `LinkConnection` runs. */
const connectionOver = (incoming: Pipe, outgoing: Pipe, hasChecksums = false): Connection => {
  const reader = new FrameReader(1024)
  reader.hasChecksums = hasChecksums
  const activity = { hasReceived: false, hasWritten: false }
  const closed = Deferred.makeUnsafe<never, ConnectionLost>()
  const write = (bytes: Uint8Array) =>
    Effect.suspend(() => {
      outgoing.written.push(Uint8Array.from(bytes))
      return Effect.andThen(Queue.offer(outgoing.unread, Uint8Array.from(bytes)), outgoing.writable.await)
    })
  return {
    proof: notRequired,
    reader,
    activity,
    pull: Effect.map(Queue.take(incoming.unread), (chunk) => {
      activity.hasReceived = true
      reader.feed(chunk)
    }),
    write,
    writeLast: write,
    close: (detail = "closed") => {
      Deferred.doneUnsafe(closed, Effect.fail(new ConnectionLost({ detail })))
    },
    closed: Deferred.await(closed),
    isOpen: () => !Deferred.isDoneUnsafe(closed),
    isCongested: () => !Latch.isOpen(outgoing.writable),
    isFlushed: () => true
  }
}

/**
 * Once a second, an end checks whether to send a keep-alive, and whether its peer has been silent for 5 s.
 */
const defaults = {
  keepAliveIntervalMillis: 1000,
  idleTimeoutMillis: 5000,
  maxUnsentMessages: 4096,
  maxUnsentBytes: 1024 * 1024
}

interface EndOptions {
  readonly settings?: Partial<LinkConnection.Settings>
  /** The pipes that the end reads from and writes to. By default, each is a new one. */
  readonly incoming?: Pipe
  readonly outgoing?: Pipe
  readonly hasChecksums?: boolean
}

/**
 * Runs one end of a connection. The result has its two pipes, and:
 *
 * - `fiber` fails with the reason when the connection ends.
 * - `received` collects the peer's messages and _introductions_ (`About`), in which a node describes itself.
 * - `progressReports` counts how often the end has reported that more of a long message has arrived.
 * - `send(n)` queues `numberedMessage(n)`, and returns `false` if it is dropped. The option `byteLength`
 *   overrides the size that counts against `maxUnsentBytes`.
 */
const openEnd = Effect.fnUntraced(function* (options: EndOptions = {}) {
  const incoming = options.incoming ?? (yield* makePipe)
  const outgoing = options.outgoing ?? (yield* makePipe)
  const received: Array<RaftMessage | About> = []
  const progressReports = { count: 0 }
  const connection = yield* LinkConnection.make(connectionOver(incoming, outgoing, options.hasChecksums), {
    ...defaults,
    ...options.settings
  })
  const fiber = yield* connection
    .run({
      onMessage: (message) => received.push(message),
      onReceiving: () => {
        progressReports.count += 1
      },
      onIntroduced: (about) => received.push(about)
    })
    .pipe(Effect.forkScoped({ startImmediately: true }))
  const send = (round: number, { byteLength = MessageFrame.encodedBytes(numberedMessage(round)) } = {}) =>
    connection.send({ message: numberedMessage(round), byteLength })
  return { incoming, outgoing, send, introduce: connection.introduce, fiber, received, progressReports }
})

type End = Effect.Success<ReturnType<typeof openEnd>>

/** Waits until the connection has ended, and returns the reason. */
const awaitLoss = <A, E>(fiber: Fiber.Fiber<A, E>) => Effect.flip(Fiber.join(fiber))

/** The bytes of one write that holds the messages with these numbers. */
const framesOf = (...rounds: ReadonlyArray<number>) =>
  Uint8Array.from(Buffer.concat(rounds.map((round) => frameOf(numberedMessage(round)))))

describe("an idle connection", () => {
  it.effect("stays open as long as both ends run", () =>
    Effect.gen(function* () {
      const one = yield* openEnd()
      const other = yield* openEnd({ incoming: one.outgoing, outgoing: one.incoming })
      yield* TestClock.adjust(`${scaled(60)} minutes`)
      one.send(1)
      yield* TestClock.adjust(1)
      assert.deepStrictEqual(other.received, [numberedMessage(1)])
      assert.isUndefined(one.fiber.pollUnsafe())
      assert.isUndefined(other.fiber.pollUnsafe())
    })
  )

  it.effect("ends when nothing was received for the idle timeout, and gives that as the reason", () =>
    Effect.gen(function* () {
      const { fiber } = yield* openEnd()
      yield* TestClock.adjust(defaults.idleTimeoutMillis - 1)
      assert.isUndefined(fiber.pollUnsafe())
      yield* TestClock.adjust(1)
      const lost = yield* awaitLoss(fiber)
      assert.strictEqual(lost.message, "nothing was received for 5000 ms")
    })
  )

  // This lets one wake-up of an idle process serve all of its connections.
  it.effect("sends keep-alives at the same moments as other connections, whenever it was opened", () =>
    Effect.gen(function* () {
      const pipes = [yield* makePipe, yield* makePipe, yield* makePipe]
      const keepAliveCounts = () => pipes.map(({ written }) => written.length)
      // Open connections at 0, 300 and 600 ms. The clock is then at 900 ms.
      for (const outgoing of pipes) {
        yield* openEnd({ outgoing })
        yield* TestClock.adjust(300)
      }

      // At 1000 ms, the first two send a keep-alive. The third has been open for less than half the interval,
      // so it skips this turn.
      yield* TestClock.adjust(99)
      assert.deepStrictEqual(keepAliveCounts(), [0, 0, 0])
      yield* TestClock.adjust(1)
      assert.deepStrictEqual(keepAliveCounts(), [1, 1, 0])

      // At 2000 ms, all three send one.
      yield* TestClock.adjust(999)
      assert.deepStrictEqual(keepAliveCounts(), [1, 1, 0])
      yield* TestClock.adjust(1)
      assert.deepStrictEqual(keepAliveCounts(), [2, 2, 1])
    })
  )
})

describe("a connection that sends", () => {
  it.effect("sends the messages that are queued in one tick of the event loop in one write", () =>
    Effect.gen(function* () {
      const { outgoing, send } = yield* openEnd()
      const rounds = Array.from({ length: 100 }, (_, round) => round)
      for (const round of rounds) send(round)
      assert.strictEqual(outgoing.written.length, 0, "nothing is written inside `send`")
      assert.deepStrictEqual(yield* Queue.take(outgoing.unread), framesOf(...rounds))
    })
  )

  it.effect("holds messages back while a write is blocked, and sends them together afterwards", () =>
    Effect.gen(function* () {
      const { outgoing, send } = yield* openEnd()
      yield* outgoing.writable.close
      for (const round of [1, 2, 3]) {
        send(round)
        yield* TestClock.adjust(1)
      }
      // The write of the first message has not returned yet.
      assert.deepStrictEqual(yield* Queue.takeAll(outgoing.unread), [framesOf(1)])
      yield* outgoing.writable.open
      assert.deepStrictEqual(yield* Queue.take(outgoing.unread), framesOf(2, 3))
    })
  )

  it.effect("drops a message that would exceed the queue's limits, unless the queue is empty", () =>
    Effect.gen(function* () {
      const { outgoing, send } = yield* openEnd({ settings: { maxUnsentMessages: 3, maxUnsentBytes: 100 } })
      // Nothing is written until this test yields, so the accepted messages fill the queue.
      assert.isTrue(send(1, { byteLength: 32 }))
      assert.isTrue(send(2, { byteLength: 32 }))
      assert.isFalse(send(3, { byteLength: 40 }), "too many bytes")
      assert.isTrue(send(4, { byteLength: 32 }))
      assert.isFalse(send(5, { byteLength: 1 }), "too many messages")
      assert.deepStrictEqual(yield* Queue.take(outgoing.unread), framesOf(1, 2, 4))

      // The queue is empty again, so it takes even a message that exceeds `maxUnsentBytes` by itself.
      assert.isTrue(send(6, { byteLength: 1000 }))
    })
  )

  it.effect("ends when the peer sends pings and reads no pongs", () =>
    Effect.gen(function* () {
      const { fiber, incoming, outgoing } = yield* openEnd()
      yield* outgoing.writable.close
      // At most 1024 pongs may wait to be written.
      yield* Queue.offerAll(
        incoming.unread,
        Array.from({ length: 3000 }, () => ping)
      )
      assert.strictEqual((yield* awaitLoss(fiber)).message, "the peer is not reading what this node sends")
    })
  )
})

describe("a connection that receives", () => {
  it.effect("reports progress for each 32 KiB of a long message that arrives, and none for short ones", () =>
    Effect.gen(function* () {
      const { incoming, received, progressReports } = yield* openEnd()
      const { term } = numberedMessage(1)
      const frames = [100_000, 30_000, 30_000, 70_000].map((size) =>
        frameOf({ _tag: "ApplicationMessage", term, payload: new Uint8Array(size) })
      )
      const bytes = Buffer.concat(frames)
      const packetBytes = 1400
      for (let offset = 0; offset < bytes.byteLength; offset += packetBytes)
        yield* Queue.offer(incoming.unread, bytes.subarray(offset, offset + packetBytes))
      yield* Effect.repeat(Effect.yieldNow, { until: () => received.length === frames.length })
      // 32 KiB fit three times into the first message, twice into the last, and not at all into the others.
      assert.strictEqual(progressReports.count, 3 + 2)
    })
  )

  it.effect("ends when the peer sends an invalid message, and delivers nothing after it", () =>
    Effect.gen(function* () {
      const { incoming, fiber, received, send } = yield* openEnd()
      // A header with a body length of 0 and the type 99, which does not exist.
      const invalidFrame = Uint8Array.of(0, 0, 0, 0, 99, 0, 0, 0)
      yield* Queue.offerAll(incoming.unread, [framesOf(1), invalidFrame, framesOf(1)])
      const lost = yield* awaitLoss(fiber)
      assert.include(lost.message, "unknown type 99")
      assert.deepStrictEqual(received, [numberedMessage(1)])
      assert.isFalse(send(2))
    })
  )
})

describe("a connection with checksums", () => {
  /** An introduction. Raft messages and introductions are the two kinds of frame with a body to check. */
  const about = { attributes: { http: "h" }, introduction: "i" }

  /** Opens an end at which `bytes` have arrived. */
  const receive = Effect.fnUntraced(function* (
    bytes: Uint8Array,
    { hasChecksums = true }: Pick<EndOptions, "hasChecksums"> = {}
  ) {
    const incoming = yield* makePipe
    yield* Queue.offer(incoming.unread, bytes)
    return yield* openEnd({ incoming, hasChecksums })
  })

  /** Returns the frame that an end sends when `write` is done to it. */
  const encode = Effect.fnUntraced(function* (
    write: (end: End) => void,
    { hasChecksums = true }: Pick<EndOptions, "hasChecksums"> = {}
  ) {
    const end = yield* openEnd({ hasChecksums })
    write(end)
    return yield* Queue.take(end.outgoing.unread)
  })

  const withFlippedBit = (bytes: Uint8Array, bit: number): Uint8Array => {
    const byteIndex = Math.floor(bit / 8)
    const mask = 1 << (bit % 8)
    return bytes.map((byte, index) => (index === byteIndex ? byte ^ mask : byte))
  }

  const framesWithBody = [
    { kind: "a message", sent: numberedMessage(1), write: (end: End) => end.send(1) },
    { kind: "an introduction", sent: about, write: (end: End) => end.introduce(about) }
  ]

  it("keeps the format of its frames, which other releases read", () => {
    // Both expected values are recorded. The first is the checksum that a handshake carries.
    assert.propertyVal(withChecksum(about), "checksum", 2072683400)
    const introduceType = 68
    const checked = Checksum.addTo(introduceType, FrameWriter.frame(introduceType, Buffer.from("abc")))
    // Length 07000000, type 4400, checksum of the length 0700, CRC de64b742, and "abc".
    assert.strictEqual(Buffer.from(checked).toString("hex"), "0700000044000700de64b742616263")
  })

  // The clock stands still, so a flipped length that made the reader wait would hang this test.
  it.effect.each(framesWithBody)(
    "ends at once and delivers nothing, whichever bit of $kind is flipped",
    ({ sent, write }) =>
      Effect.gen(function* () {
        const frame = yield* encode(write)
        assert.deepStrictEqual((yield* receive(frame)).received, [sent])
        for (let bit = 0; bit < frame.byteLength * 8; bit++) {
          const { fiber, received } = yield* receive(withFlippedBit(frame, bit))
          assert.include((yield* awaitLoss(fiber)).message, "a bad checksum")
          assert.isEmpty(received)
        }
      })
  )

  it.effect.each(framesWithBody)(
    "ends on receiving $kind if only one of the two ends uses checksums",
    ({ write }) =>
      Effect.gen(function* () {
        for (const senderHasChecksums of [false, true]) {
          const frame = yield* encode(write, { hasChecksums: senderHasChecksums })
          const { fiber, received } = yield* receive(frame, { hasChecksums: !senderHasChecksums })
          assert.isTrue((yield* awaitLoss(fiber)).isMalformed)
          assert.isEmpty(received)
        }
      })
  )
})
