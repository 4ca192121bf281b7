/** By default the workers of `node:cluster` share their ports, so two of them could both act as one node. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { addresses, run, scenario, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"

scenario("a second worker of node:cluster gets neither the directory of a node nor any of its ports", () =>
  Effect.gen(function* () {
    const parent = yield* temporaryDirectory
    const { n1: peers, n2: clients, n3: http } = yield* addresses
    const { n1: free } = yield* addresses
    const makeOptions = (name: string, n1: string, ports = {}) =>
      JSON.stringify({
        nodeId: "n1",
        members: { n1 },
        directory: join(parent, name),
        config: LongTimeouts.soleConfig,
        ...ports
      })
    const attempts = [
      makeOptions("first", peers, { clients, http }),
      makeOptions("first", free),
      makeOptions("peers", peers),
      makeOptions("clients", free, { clients }),
      makeOptions("http", free, { http })
    ]
    const { stdout } = yield* run(attempts, "", {
      program: join(import.meta.dirname, "support/two-workers.ts")
    })
    expect(stdout.trim().split("\n")).toEqual([
      "started",
      expect.stringMatching(/is in use by .*its own id, addresses and directory/),
      ...[peers, clients, http].map((address): unknown => expect.stringMatching(`${address}.*EADDRINUSE`))
    ])
  })
)
