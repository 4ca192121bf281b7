/**
 * Runs the tests that every client transport must pass (`RaftClientTransportContract`) against
 * `TcpClientTransport` and `TcpClientServer`, over real loopback sockets without TLS.
 */
import { describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import { listen } from "../support/SilentNode.ts"
import * as RaftClientTransportContract from "../../../../tests/support/RaftClientTransportContract.ts"
import { makePlainTransport } from "../support/ClientLayers.ts"

/** Some cases make the listener refuse a client. This hides the warnings that it then logs. */
const quietly = Effect.provideService(References.MinimumLogLevel, "Error")

/** In milliseconds. On a busy host, a large request can take longer than the default timeouts allow. */
const idleTimeout = 60_000

const site: RaftClientTransportContract.TransportUnderTest = {
  transport: Effect.runSync(makePlainTransport({ idleTimeout })),
  listen: (clientService) => Effect.orDie(listen({ idleTimeout }, clientService)),
  // Nothing listens on this port.
  nowhere: "127.0.0.1:1"
}

describe("TcpClientTransport and TcpClientServer", () => {
  for (const { name, run } of RaftClientTransportContract.cases(Effect.succeed(site)))
    it.live(name, () => quietly(run))
})
