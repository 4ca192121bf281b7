/**
 * Runs the tests of `support/ServiceSuite.ts` against each way to get the service `Kv`, because all must
 * behave alike: the in-memory layer, the leader of a cluster, and a remote client of a cluster.
 *
 * Each test is a `program` that gets an empty store. A cluster has three nodes in virtual time, and the
 * test's name is its seed. `drive` runs the program, and advances the time until it ends.
 */
import { it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Kv } from "../src/Kv.ts"
import * as ServiceSuite from "./support/ServiceSuite.ts"
import * as VirtualNodes from "./support/VirtualNodes.ts"
import { includesSlow } from "../../../tools/vitest/Scale.ts"

ServiceSuite.add("in memory", (name, program) =>
  it.effect(name, () => Effect.provide(Kv.use(program), Kv.layerMemory))
)

if (includesSlow)
  ServiceSuite.add("on a node", (name, program) =>
    it.effect(name, () =>
      Effect.gen(function* () {
        const { awaitLeader, drive, kvAt } = yield* VirtualNodes.make(name)
        const leader = yield* awaitLeader()
        const kv = yield* kvAt(leader)
        yield* drive(program(kv), { within: "1 minute" })
      })
    )
  )

if (includesSlow)
  ServiceSuite.add("through a remote client", (name, program) =>
    it.effect(name, () =>
      Effect.gen(function* () {
        const { drive, makeClient } = yield* VirtualNodes.make(name)
        const kv = yield* makeClient
        yield* drive(program(kv), { within: "1 minute" })
      })
    )
  )
