/**
 * Free TCP ports on the loopback interface.
 */
import * as Net from "node:net"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Host from "effect/net/Host"
import * as NetAddress from "effect/net/NetAddress"
import { fail } from "../client/ExitCode.ts"

const loopback = NetAddress.ipv4Loopback

/** An address on the loopback interface. */
export const at = (port: number): Host.HostPort => Host.hostPortUnsafe(loopback, port)

/** The URL of an HTTP server at this address. */
export const urlOf = (address: Host.HostPort, scheme: "http" | "https" = "http"): string =>
  `${scheme}://${Host.formatHostPort(address)}`

/** Whether this process could listen at this port now. */
export const isFree = (port: number): Effect.Effect<boolean> =>
  Effect.callback<boolean>((resume) => {
    const server = Net.createServer()
    server.once("error", () => resume(Effect.succeed(false)))
    server.listen({ host: Host.formatHost(loopback), port, exclusive: true }, () =>
      server.close(() => resume(Effect.succeed(true)))
    )
    return Effect.sync(() => server.close())
  })

/** Returns the given ports that are in use. */
export const taken = (ports: ReadonlyArray<number>): Effect.Effect<ReadonlyArray<number>> =>
  Effect.filter(ports, (port) => Effect.map(isFree(port), (free) => !free), { concurrency: 8 })

/**
 * A random base port for which all `portsOf(base)` are free. It is below the range of outgoing connections, so that a
 * restarted node finds its port free, and above the ports that browsers do not connect to.
 */
export const freeBase = Effect.fnUntraced(function* (portsOf: (base: number) => ReadonlyArray<number>) {
  for (let attempt = 0; attempt < 50; attempt++) {
    const base = yield* Random.nextIntBetween(10_100, 32_000)
    if ((yield* taken(portsOf(base))).length === 0) return base
  }
  return yield* fail("No free ports found between 10100 and 32000; choose them with --base-port")
})

/** Ports that `fetch` and browsers do not connect to, https://fetch.spec.whatwg.org/#port-blocking. */
const blocked: ReadonlySet<number> = new Set([
  1, 7, 9, 11, 13, 15, 17, 19, 20, 21, 22, 23, 25, 37, 42, 43, 53, 69, 77, 79, 87, 95, 101, 102, 103, 104,
  109, 110, 111, 113, 115, 117, 119, 123, 135, 137, 139, 143, 161, 179, 389, 427, 465, 512, 513, 514, 515,
  526, 530, 531, 532, 540, 548, 554, 556, 563, 587, 601, 636, 989, 990, 993, 995, 1719, 1720, 1723, 2049,
  3659, 4045, 4190, 5060, 5061, 6000, 6566, 6665, 6666, 6667, 6668, 6669, 6679, 6697, 10080
])

export const isBlocked = (port: number): boolean => blocked.has(port)

/** What is wrong with an HTTP server at such a port. */
export const consequence = "browsers and fetch do not connect to this port, because other protocols use it"
