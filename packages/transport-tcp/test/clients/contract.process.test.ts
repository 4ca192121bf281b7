/** The contract of a client transport, over real sockets. */
import { describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import { listen } from "../support/SilentNode.ts"
import * as RaftClientTransportContract from "../../../../tests/support/RaftClientTransportContract.ts"
import { makePlainTransport } from "../support/ClientLayers.ts"

/** Refusals are logged as warnings, which some cases cause. */
const quietly = Effect.provideService(References.MinimumLogLevel, "Error")

/** On a busy machine a large request can take longer than the default timeouts. */
const idleTimeout = 60_000

const site: RaftClientTransportContract.Site = {
  transport: Effect.runSync(makePlainTransport({ idleTimeout })),
  listen: (clientService) => Effect.orDie(listen({ idleTimeout }, clientService)),
  nowhere: "127.0.0.1:1"
}

describe("TcpClientTransport and TcpClientServer", () => {
  for (const { name, run } of RaftClientTransportContract.cases(Effect.succeed(site)))
    it.live(name, () => quietly(run))
})
