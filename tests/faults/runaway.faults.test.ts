/**
 * Tests that a _runaway query_, one that would take very long because its join condition was forgotten, does
 * not stop a cluster. Three real processes run the SQL machine of `runaway/Numbers.ts`, with the default
 * timeouts.
 *
 * A node counts the rows that a query visits on its event loop. If there are too many, it moves the statement
 * to a child process, where a time limit ends it. The query `Runaway` takes that path. `Uncounted` escapes
 * the count, and so it blocks the event loop of its node.
 */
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
  "a runaway query fails without an election, and one whose rows are not counted blocks only one node",
  () =>
    Effect.gen(function* () {
      // Start the cluster.
      const specs = yield* Serving.nodeSpecsWithDefaults(3)
      const members = Object.fromEntries(specs.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
      const endpoints = specs.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
      const nodes = yield* Effect.forEach(specs, ({ directory, httpPort, id }, index) => {
        const addresses = { http: `127.0.0.1:${httpPort}`, clients: endpoints[index] }
        const options = { nodeId: id, members, directory, ...addresses }
        return Command.start([JSON.stringify(options)], "", { program })
      })
      // A new cluster waits for all of its members, so none becomes ready if one cannot start. Report such a
      // node at once, instead of waiting for the timeout of the test.
      yield* Effect.raceAllFirst([
        Effect.forEach(specs, ({ url }) => Command.until(Effect.isSuccess(Http.awaitReady(url)))),
        ...nodes.map(({ ended, stderr, stdout }) =>
          Effect.flatMap(ended, (code) => Effect.die(`A node has ended (${code}): ${stdout()}${stderr()}`))
        )
      ])
      const readTerms = Effect.forEach(specs, ({ url }) =>
        Effect.map(Http.request("GET", `${url}/status`), ({ text }) => /"term":(\d+)/.exec(text)![1])
      )

      yield* Effect.gen(function* () {
        const { Add, Runaway, Uncounted } = yield* Numbers
        yield* Add()
        const terms = yield* readTerms

        // While a writer is busy, each runaway query fails. No write fails, and no term changes.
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

        // The client notices that its node has stopped responding. It must not retry the query at another
        // node, which would be blocked too. So two nodes are left, and they can still commit a write.
        yield* Command.note("the query whose rows are not counted")
        expect(yield* Effect.flip(Uncounted())).toMatchObject({ reason: { _tag: "QueryStalled" } })
        yield* Command.note("a write while one node is blocked")
        yield* Add()
      }).pipe(Effect.provide(NodeRaft.layerClient(Numbers, { endpoints, timeout: "1 minute" })))
    })
)
