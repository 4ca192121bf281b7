/** One query with a forgotten join condition must not stop a cluster. */
import * as NodePath from "node:path"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import { Numbers } from "./runaway/Numbers.ts"
import * as Serving from "../support/Serving.ts"

const program = NodePath.resolve(import.meta.dirname, "runaway/node.ts")

Command.scenario(
  "a runaway query fails without an election, and one that the budget misses blocks only one node",
  () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecsWithDefaults(3)
      const members = Object.fromEntries(places.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
      const endpoints = places.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
      const nodes = yield* Effect.forEach(places, ({ directory, httpPort, id }, at) => {
        const addresses = { http: `127.0.0.1:${httpPort}`, clients: endpoints[at] }
        const options = { nodeId: id, members, directory, ...addresses }
        return Command.start([JSON.stringify(options)], "", { program })
      })
      // A new cluster waits for all of its members, so none becomes ready if one cannot start.
      yield* Effect.raceAllFirst([
        Effect.forEach(places, ({ url }) => Command.until(Effect.isSuccess(Http.awaitReady(url)))),
        ...nodes.map(({ ended, stderr, stdout }) =>
          Effect.flatMap(ended, (code) => Effect.die(`A node has ended (${code}): ${stdout()}${stderr()}`))
        )
      ])
      const readTerms = Effect.forEach(places, ({ url }) =>
        Effect.map(Http.request("GET", `${url}/status`), ({ text }) => /"term":(\d+)/.exec(text)![1])
      )

      yield* Effect.gen(function* () {
        const { Add, Runaway, Uncounted } = yield* Numbers
        yield* Add()
        const terms = yield* readTerms
        let isWriting = true
        const writer = yield* Effect.forkChild(Effect.repeat(Add(), { while: () => isWriting }))
        const queries = { first: Runaway(), second: Runaway(), live: Stream.runDrain(Runaway.changes()) }
        for (const [name, query] of Object.entries(queries)) {
          yield* Command.note(`the ${name} runaway query`)
          expect(yield* Effect.flip(query)).toMatchObject({ reason: { _tag: "QueryTooExpensive" } })
        }
        yield* Command.note("stopping the writer")
        isWriting = false
        yield* Fiber.join(writer)
        expect(yield* readTerms).toEqual(terms)

        yield* Command.note("the query that the budget misses")
        expect(yield* Effect.flip(Uncounted())).toMatchObject({ reason: { _tag: "QueryStalled" } })
        yield* Command.note("a write beside the blocked node")
        yield* Add()
      }).pipe(Effect.provide(NodeRaft.layerClient(Numbers, { endpoints, timeout: "1 minute" })))
    })
)
