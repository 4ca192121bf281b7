/** The same tests for each layer of the service. */
import { it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import { Kv } from "../src/Kv.ts"
import * as ServiceSuite from "./support/ServiceSuite.ts"
import { serving } from "./support/Serving.ts"
import * as VirtualNodes from "./support/VirtualNodes.ts"
import * as Fixture from "./support/Fixture.ts"

ServiceSuite.add("in memory", (name, program) =>
  it.effect(name, () => Effect.provide(Kv.use(program), Kv.layerMemory))
)

ServiceSuite.add("on a node", (name, program) =>
  it.effect(name, () =>
    Effect.gen(function* () {
      const { awaitLeader, drive, kvAt } = yield* VirtualNodes.make(name)
      yield* drive(program(yield* kvAt(yield* awaitLeader())), { within: "1 minute" })
    })
  )
)

ServiceSuite.add("of a native client", (name, program) =>
  it.effect(name, () =>
    Effect.gen(function* () {
      const { drive, kv } = yield* VirtualNodes.make(name)
      yield* drive(program(yield* kv), { within: "1 minute" })
    })
  )
)

ServiceSuite.add("over HTTP", (name, program) =>
  it.live(name, () =>
    serving(({ port }) =>
      Effect.provide(
        Kv.use(program),
        Layer.provide(Fixture.overHttp({ endpoints: [`http://127.0.0.1:${port}`] }), FetchHttpClient.layer)
      )
    )
  )
)
