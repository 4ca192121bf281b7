/**
 * Tests that two workers of `node:cluster` cannot both act as the same node. By default such workers share
 * their ports, so listening on a port that is in use would succeed.
 *
 * The program `support/two-workers.ts` takes the options of one node in each argument. Its first worker
 * starts the first node, and keeps it running. Its second worker then tries to start each of the others. Each
 * attempt prints a line: "started", or the error.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { addresses, run, scenario, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"

scenario("a second worker of node:cluster gets neither the directory of a node nor any of its ports", () =>
  Effect.gen(function* () {
    const parent = yield* temporaryDirectory
    // Four free addresses: three for the first worker's servers, and one that it does not use.
    const { n1: peers, n2: clients, n3: http } = yield* addresses
    const { n1: unused } = yield* addresses
    const makeOptions = (directoryName: string, peerAddress: string, otherAddresses = {}) =>
      JSON.stringify({
        nodeId: "n1",
        members: { n1: peerAddress },
        directory: join(parent, directoryName),
        config: LongTimeouts.soleConfig,
        ...otherAddresses
      })
    const firstNode = makeOptions("first", peers, { clients, http })
    // Each of these conflicts with the first node in exactly one way.
    const sameDirectory = makeOptions("first", unused)
    const samePeerPort = makeOptions("peers", peers)
    const sameClientPort = makeOptions("clients", unused, { clients })
    const sameHttpPort = makeOptions("http", unused, { http })

    const { stdout } = yield* run(
      [firstNode, sameDirectory, samePeerPort, sameClientPort, sameHttpPort],
      "",
      {
        program: join(import.meta.dirname, "support/two-workers.ts")
      }
    )
    expect(stdout.trim().split("\n")).toEqual([
      "started",
      expect.stringMatching(/is in use by .*its own id, addresses and directory/),
      expect.stringMatching(`${peers}.*EADDRINUSE`),
      expect.stringMatching(`${clients}.*EADDRINUSE`),
      expect.stringMatching(`${http}.*EADDRINUSE`)
    ])
  })
)
