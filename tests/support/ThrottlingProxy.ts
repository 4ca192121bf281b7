/** A TCP proxy on 127.0.0.1 that limits the bandwidth, for tests of real nodes on a slow network. */
import { connect, createServer, type Socket } from "node:net"
import { pipeline } from "node:stream"
import { setTimeout as sleep } from "node:timers/promises"
import { Effect, Function } from "effect"

/** The port of an address such as "127.0.0.1:7001". */
export const portOf = (address: string) => Number(address.split(":")[1])

/**
 * How far a connection may fall behind its schedule, and still catch up. Timers fire late, so without this
 * allowance the link would be slower than its limit. Without a bound, idle time would add up to a long
 * burst.
 */
const maxCatchUpMillis = 20

/**
 * Listens at `address` until the Scope closes, and forwards connections to `target`. The limit applies to
 * each direction of each connection separately. It is read for every chunk, so a test may change it at any
 * time.
 */
export const startProxy = (address: string, target: string, link: { readonly bytesPerSecond: number }) => {
  /** Holds each chunk back for as long as the link would take to transmit it. */
  async function* throttle(chunks: AsyncIterable<Buffer>) {
    /** When the link will have transmitted all chunks so far. */
    let dueMillis = 0
    for await (const chunk of chunks) {
      const transmitMillis = (1000 * chunk.byteLength) / link.bytesPerSecond
      dueMillis = Math.max(dueMillis, performance.now() - maxCatchUpMillis) + transmitMillis
      const waitMillis = dueMillis - performance.now()
      if (waitMillis > 0) await sleep(waitMillis)
      yield chunk
    }
  }
  /** Forwards one direction. Errors are ignored, because a broken connection just closes both sockets. */
  const forward = (from: Socket, to: Socket): void => {
    pipeline(from, throttle, to, Function.constVoid)
    from.on("close", () => to.destroy())
  }
  const server = createServer({ noDelay: true }, (incoming) => {
    const outgoing = connect({ host: "127.0.0.1", port: portOf(target), noDelay: true })
    forward(incoming, outgoing)
    forward(outgoing, incoming)
  })
  return Effect.acquireRelease(
    Effect.sync(() => server.listen(portOf(address), "127.0.0.1")),
    () => Effect.sync(() => server.close())
  )
}
