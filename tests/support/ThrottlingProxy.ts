import { connect, createServer } from "node:net"
import { pipeline } from "node:stream"
import { setTimeout as sleep } from "node:timers/promises"
import { Effect, Function } from "effect"

export const portOf = (address: string) => Number(address.split(":")[1])

/** Forwards connections, and limits the speed of each direction. */
export const startProxy = (address: string, target: string, link: { readonly bytesPerSecond: number }) => {
  async function* throttle(chunks: AsyncIterable<Buffer>) {
    let dueMillis = 0
    for await (const chunk of chunks) {
      const millis = (1000 * chunk.byteLength) / link.bytesPerSecond
      // The allowance makes up for timers that fire late.
      dueMillis = Math.max(dueMillis, performance.now() - 20) + millis
      const waitMillis = dueMillis - performance.now()
      if (waitMillis > 0) await sleep(waitMillis)
      yield chunk
    }
  }
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ host: "127.0.0.1", port: portOf(target), noDelay: true })
    for (const [from, to] of [
      [near, far],
      [far, near]
    ] as const) {
      pipeline(from, throttle, to, Function.constVoid)
      from.on("close", () => to.destroy())
    }
  })
  return Effect.acquireRelease(
    Effect.sync(() => server.listen(portOf(address), "127.0.0.1")),
    () => Effect.sync(() => server.close())
  )
}
