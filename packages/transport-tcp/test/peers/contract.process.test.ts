/**
 * Runs `RaftTransportContract`, the cases that every transport between nodes must pass, against
 * `TcpTransport` over real sockets, with and without certificates.
 */
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import * as RaftTransportContract from "@effect-raft/testing/RaftTransportContract"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { afterAll, beforeAll, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as References from "effect/References"

/** Hides the warnings of the cases in which a node is refused on purpose. */
const quietly = Effect.provideService(References.MinimumLogLevel, "Error")

/** Defines a test for each case. Each transport that a case opens gets these options. */
const testContract = (options: TcpTransport.Options): void => {
  const openTransport = Effect.catchTag(TcpTransport.make(options), "InvalidOptions", Effect.die)
  const network = Effect.succeed(openTransport)
  for (const { name, run } of RaftTransportContract.cases(network)) it.live(name, () => quietly(run))
}

describe("TcpTransport without certificates", () => {
  testContract({ listen: "127.0.0.1:0" })
})

describe("TcpTransport with certificates", () => {
  const directory = NodePath.join(NodeOs.tmpdir(), `effect-raft-contract-${process.pid}`)
  // All nodes share one certificate, which names each node id that the cases use. `tls/peers.process.test.ts`
  // checks that a certificate for another node is rejected.
  const names = { name: "suite", dnsNames: ["a", "b", "c", "d", "z"] }
  beforeAll(() => {
    NodeFs.mkdirSync(directory, { recursive: true })
    new Authority().issue(directory, names)
  })
  afterAll(() => NodeFs.rmSync(directory, { recursive: true }))
  // These are the files that `issue` writes for the name "suite".
  const tls = {
    certFile: NodePath.join(directory, "suite.crt"),
    keyFile: NodePath.join(directory, "suite.key"),
    caFile: NodePath.join(directory, "suite.ca.crt")
  }
  testContract({ listen: "127.0.0.1:0", tls })
})
