/**
 * Tests that a remote client cannot exceed its own rights, either by calling on behalf of a web user or by
 * naming another caller. Each test runs with the client connected to the leader, and to a follower.
 * `support/Callers.ts` has the state machines, and defines the kinds of caller.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as Envelope from "@effect-raft/core/internal/machines/model/Envelope"
import type { ClientAnswer, ClientRequest } from "@effect-raft/core/unstable"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import {
  asWebUser,
  client,
  entryNodes,
  InMemory,
  Restricted,
  settleMillis,
  start
} from "../support/Callers.ts"

describe("the limits of a remote client", () => {
  it.effect.each(entryNodes)(
    "a client that allow.operate rejects can call as itself, but not on behalf of a web user, at %s",
    (entryNode) =>
      Effect.gen(function* () {
        // Eve's certificate has the role operator, but `Restricted` accepts only root as an operator.
        const { club, run } = yield* start({
          machine: Restricted,
          remoteCaller: client("eve", "operator"),
          entryNode
        })
        expect(yield* run(club.Sign(), club.WhoAmI(), club.WithoutRule())).toEqual([
          "client eve",
          "client eve",
          "PermissionDenied"
        ])
        const results = yield* asWebUser("ann")(
          run(club.Sign(), club.WhoAmI(), Stream.runHead(club.WhoAmI.changes()))
        )
        expect(new Set(results)).toEqual(new Set(["PermissionDenied"]))
      })
  )

  it.effect.each(entryNodes)(
    "a client with the role reader can query on behalf of a web user, but cannot send a command, at %s",
    (entryNode) =>
      Effect.gen(function* () {
        const { club, run } = yield* start({
          machine: InMemory,
          remoteCaller: client("root", "reader"),
          entryNode
        })
        expect(yield* asWebUser("ann")(run(club.WhoAmI(), club.Sign({}, { exactlyOnce: false })))).toEqual([
          "web ann",
          "Forbidden"
        ])
      })
  )

  it.effect.each(entryNodes)(
    "a client cannot pose as another client by forging a call's headers, at %s",
    (entryNode) =>
      Effect.gen(function* () {
        const { clientService, cluster } = yield* start({ machine: InMemory, entryNode })
        const { command, query } = InMemory.internals.machine
        const answers: Array<ClientAnswer["_tag"]> = []

        /**
         * Sends a command and a query as `caller`, with a header for each claimed caller, the innermost
         * first.
         */
        const sendForged = (caller: Caller.Caller, claimedCallers: ReadonlyArray<Caller.Caller>) => {
          const forge = (call: Uint8Array) =>
            claimedCallers.reduce((body, claimed) => Envelope.encode({ caller: claimed, body }), call)
          const requests: ReadonlyArray<ClientRequest> = [
            { _tag: "Propose", id: 1, command: forge(command.encode({ _tag: "Sign" })) },
            { _tag: "Query", id: 2, consistency: "stale", query: forge(query.encode({ _tag: "WhoAmI" })) }
          ]
          const connection = clientService.accept({
            machineName: InMemory.key,
            caller,
            answer: ({ _tag }) => answers.push(_tag)
          })
          connection.take(requests)
        }

        // A header before a call names its caller, and a client may only send that of a web user.
        const asRoot = [client("root")]
        const asRootOnBehalfOfAnn = [Caller.web("ann"), client("root")]
        for (const caller of [Caller.anonymousClient, client("eve")]) {
          sendForged(caller, asRoot)
          sendForged(caller, asRootOnBehalfOfAnn)
        }
        yield* cluster.advance(settleMillis)
        // Two clients have each sent two forgeries, both as a command and as a query.
        expect(answers).toEqual(Array.from({ length: 8 }, () => "Failed"))
      })
  )
})
