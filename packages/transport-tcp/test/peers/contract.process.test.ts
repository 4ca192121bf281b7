/** The contract of a transport, over real sockets, with and without certificates. */
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import * as RaftTransportContract from "@effect-raft/testing/RaftTransportContract"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { afterAll, beforeAll, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as References from "effect/References"

/** Refusals are logged as warnings, which some cases cause. */
const quietly = Effect.provideService(References.MinimumLogLevel, "Error")

describe("TcpTransport without certificates", () => {
  const network = Effect.succeed(
    Effect.catchTag(TcpTransport.make({ listen: "127.0.0.1:0" }), "InvalidOptions", Effect.die)
  )
  for (const { name, run } of RaftTransportContract.cases(network)) it.live(name, () => quietly(run))
})

describe("TcpTransport with certificates", () => {
  const directory = NodePath.join(NodeOs.tmpdir(), `effect-raft-contract-${process.pid}`)
  // All nodes of the suite share one certificate; other tests check that it matches.
  const names = { name: "suite", dnsNames: ["a", "b", "c", "d", "z"] }
  beforeAll(() => {
    NodeFs.mkdirSync(directory, { recursive: true })
    new Authority().issue(directory, names)
  })
  afterAll(() => NodeFs.rmSync(directory, { recursive: true }))
  const tls = {
    certFile: NodePath.join(directory, "suite.crt"),
    keyFile: NodePath.join(directory, "suite.key"),
    caFile: NodePath.join(directory, "suite.ca.crt")
  }
  const network = Effect.succeed(
    Effect.catchTag(TcpTransport.make({ listen: "127.0.0.1:0", tls }), "InvalidOptions", Effect.die)
  )
  for (const { name, run } of RaftTransportContract.cases(network)) it.live(name, () => quietly(run))
})
