/** The same tests for each layer of the service. */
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
        yield* drive(program(yield* kvAt(yield* awaitLeader())), { within: "1 minute" })
      })
    )
  )

if (includesSlow)
  ServiceSuite.add("of a native client", (name, program) =>
    it.effect(name, () =>
      Effect.gen(function* () {
        const { drive, kv } = yield* VirtualNodes.make(name)
        yield* drive(program(yield* kv), { within: "1 minute" })
      })
    )
  )
