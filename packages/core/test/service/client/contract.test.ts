/**
 * Runs the shared tests that every client transport must pass (`RaftClientTransportContract`) against the
 * in-memory transport. A _site_ is what those tests need: a transport, a way to listen for its clients, and
 * an address at which nobody listens.
 */
import { describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as MemoryClientTransport from "../../../src/internal/service/ports/MemoryClientTransport.ts"
import * as RaftClientTransportContract from "../../../../../tests/support/RaftClientTransportContract.ts"

describe("MemoryClientTransport", () => {
  const makeSite = Effect.map(
    MemoryClientTransport.make,
    ({ listen, transport }): RaftClientTransportContract.TransportUnderTest => ({
      transport,
      listen: (clientService) => Effect.as(listen("here", clientService), "here"),
      nowhere: "nowhere"
    })
  )
  for (const { name, run } of RaftClientTransportContract.cases(makeSite)) it.live(name, () => run)
})
