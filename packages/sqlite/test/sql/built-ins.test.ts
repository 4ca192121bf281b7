/**
 * Tests who may call the _built-in methods_, which every SQL machine has for the CLI's `effect-raft sql`.
 * Their names begin with `~Sql`, and they run arbitrary statements, so they are only for operators.
 *
 * There are two checks: the client's certificate must have the role `operator`, and the client must pass the
 * state machine's rule `allow.operate`, if there is one. The nodes are real, and run in this process. The
 * tests hand their requests directly to a node, so there is no network, and the roles are simply stated.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as RemoteStreams from "@effect-raft/core/internal/machines/live/RemoteStreams"
import { AccessDenied, specificOf } from "@effect-raft/core/RaftError"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { type ClientAnswer, type ClientRequest, JsonCall } from "@effect-raft/core/unstable"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { clusterTestOf } from "../../../../tests/support/ClusterTest.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

const schema = "CREATE TABLE banned (id TEXT)"

// Calls of two built-in methods.
const readBanned = { _tag: "~SqlRead", statement: "SELECT * FROM banned" }
const banAnn = { _tag: "~SqlWrite", statements: ["INSERT INTO banned VALUES ('ann')"] }

/** It has no `allow.operate`, so every client passes. Its one command tries to schedule a built-in method. */
class Open extends SqlMachine.Service<Open>()("test/Open", {
  migrations: [schema],
  commands: {
    ScheduleBuiltIn: { apply: (_sql, _payload, meta) => meta.schedule(banAnn._tag as never, banAnn as never) }
  }
}) {}

/** Every client is an operator, unless its id is in the table `banned`. */
class Guarded extends SqlMachine.Service<Guarded>()("test/Guarded", {
  migrations: [schema],
  allow: {
    operate: (sql, { id }) =>
      sql.get`SELECT 1 FROM banned WHERE id = ${id}` === undefined ||
      new AccessDenied({ kind: "PermissionDenied", detail: "not an operator" })
  }
}) {}

const { machine } = Open.internals
const query = machine.query.encode(readBanned)

/** Messages of the native client protocol: three calls of built-in methods, and a subscription to one. */
const requests: ReadonlyArray<ClientRequest> = [
  { _tag: "Query", id: 0, consistency: "stale", query },
  { _tag: "Query", id: 1, consistency: "stale", query: machine.query.encode({ _tag: "~SqlSchema" }) },
  { _tag: "Propose", id: 2, command: machine.command.encode(banAnn) },
  {
    _tag: "Subscribe",
    id: 3,
    creditBytes: 1000,
    request: RemoteStreams.request.encode({ _tag: "Answers", query })
  }
]

/** The name of the error, or "Done" for a success. */
const describeAnswer = (answer: ClientAnswer) =>
  "reason" in answer ? specificOf(answer.reason)._tag : answer._tag

clusterTestOf(Open)(
  "a native client needs the role operator for the built-in methods, and the log entry of its write has its id",
  { size: 1 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      for (const role of ["reader", "writer", "operator"] as const) {
        const answers: Array<string> = []
        cluster
          .local(leader)
          .clientService.accept({
            machineName: Open.key,
            role,
            // The caller has no role of its own, as after a login that names only the user.
            caller: { kind: "client", id: "carol" },
            answer: (answer) => answers.push(describeAnswer(answer))
          })
          .take(requests)
        yield* cluster.advance(100)
        const expected = role === "operator" ? "Done" : "Forbidden"
        // The subscription is invalid for every role, because a built-in query cannot be a live query.
        assert.sameMembers(answers, [expected, expected, expected, "InvalidQuery"])
      }
      const entryOfWrite = cluster.applied(leader).at(-1)!
      assert.include(new TextDecoder().decode(entryOfWrite.payload), "carol")
    })
)

it.effect(
  "a client with the role operator is denied if allow.operate rejects it by the time that its statement runs",
  () =>
    Effect.gen(function* () {
      const node = yield* RaftNode
      /** Calls a built-in method as the node's HTTP API does. Returns "Done", or the name of the error. */
      const callAsAnn = ({ _tag: name, ...payload }: typeof readBanned | typeof banAnn) =>
        JsonCall.call(node["~machines"], { name, payload }).pipe(
          Effect.match({ onSuccess: () => "Done", onFailure: ({ reason }) => specificOf(reason)._tag }),
          Effect.provideService(Caller.Current, { kind: "client", id: "ann", role: "operator" })
        )
      assert.strictEqual(yield* callAsAnn(readBanned), "Done")

      // Both writes pass the check on arrival. Then the first one bans Ann, so the second must not run.
      const concurrentResults = yield* Effect.forEach([banAnn, banAnn], callAsAnn, { concurrency: 2 })
      assert.sameMembers(concurrentResults, ["Done", "AccessDenied"])

      const laterResults = yield* Effect.forEach([readBanned, banAnn], callAsAnn)
      assert.deepStrictEqual(laterResults, ["AccessDenied", "AccessDenied"])
    }).pipe(Effect.provide(Guarded.layerMemory))
)

it.effect("the application can neither call nor schedule a built-in method", () =>
  Effect.gen(function* () {
    const open = yield* Open
    assert.sameMembers(Object.keys(open), ["ScheduleBuiltIn", "state"])
    const error = yield* Effect.flip(open.ScheduleBuiltIn())
    assert.include(error.message, "no such command or job")
  }).pipe(Effect.provide(Open.layerMemory))
)
