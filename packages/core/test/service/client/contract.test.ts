/** The client transport in memory meets the contract of client transports. */
import { describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as MemoryClientTransport from "../../../src/internal/service/ports/MemoryClientTransport.ts"
import * as RaftClientTransportContract from "../../../../../tests/support/RaftClientTransportContract.ts"

describe("MemoryClientTransport", () => {
  const site = Effect.map(
    MemoryClientTransport.make,
    ({ listen, transport }): RaftClientTransportContract.Site => ({
      transport,
      listen: (clientService) => Effect.as(listen("here", clientService), "here"),
      nowhere: "nowhere"
    })
  )
  for (const { name, run } of RaftClientTransportContract.cases(site)) it.live(name, () => run)
})
