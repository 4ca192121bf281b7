/** Who can reach the methods behind `effect-raft sql`. */
import * as Caller from "@effect-raft/core/Caller"
import * as RemoteStreams from "@effect-raft/core/internal/machines/live/RemoteStreams"
import { AccessDenied, specificOf } from "@effect-raft/core/RaftError"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { type ClientAnswer, type ClientRequest, JsonCall } from "@effect-raft/core/unstable"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { clusterTestOf } from "../../../../tests/support/ClusterTest.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

const table = "CREATE TABLE banned (id TEXT)"
const read = { _tag: "~SqlRead", statement: "SELECT * FROM banned" }
const write = { _tag: "~SqlWrite", statements: ["INSERT INTO banned VALUES ('ann')"] }

class Open extends SqlMachine.Service<Open>()("test/Open", {
  migrations: [table],
  commands: { Plan: { apply: (_sql, _payload, meta) => meta.schedule(write._tag as never, write as never) } }
}) {}

/** Everyone may call every method, but who is banned is no operator. */
class Guarded extends SqlMachine.Service<Guarded>()("test/Guarded", {
  migrations: [table],
  allow: {
    operate: (sql, { id }) =>
      sql.get`SELECT 1 FROM banned WHERE id = ${id}` === undefined ||
      new AccessDenied({ kind: "PermissionDenied", detail: "not an operator" })
  }
}) {}

const { machine } = Open.internals
const query = machine.query.encode(read)
const requests: ReadonlyArray<ClientRequest> = [
  { _tag: "Query", id: 0, consistency: "stale", query },
  { _tag: "Query", id: 1, consistency: "stale", query: machine.query.encode({ _tag: "~SqlSchema" }) },
  { _tag: "Propose", id: 2, command: machine.command.encode(write) },
  {
    _tag: "Subscribe",
    id: 3,
    creditBytes: 1000,
    request: RemoteStreams.request.encode({ _tag: "Answers", query })
  }
]

const describeAnswer = (answer: ClientAnswer) =>
  "reason" in answer ? specificOf(answer.reason)._tag : answer._tag

clusterTestOf(Open)("a native client needs the role operator, and the log names it", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    for (const role of ["reader", "writer", "operator"] as const) {
      const answers: Array<string> = []
      cluster
        .local(leader)
        .clientService.accept({
          machineName: Open.key,
          role,
          // As after a login that names only the user.
          caller: { kind: "client", id: "carol" },
          answer: (answer) => answers.push(describeAnswer(answer))
        })
        .take(requests)
      yield* cluster.advance(100)
      const expected = role === "operator" ? "Done" : "Forbidden"
      assert.sameMembers(answers, [expected, expected, expected, "InvalidQuery"])
    }
    assert.include(new TextDecoder().decode(cluster.applied(leader).at(-1)!.payload), "carol")
  })
)

it.effect("who may call every method, but is no operator when the statement runs, is denied", () =>
  Effect.gen(function* () {
    const node = yield* RaftNode
    const call = ({ _tag: name, ...payload }: typeof read | typeof write) =>
      JsonCall.call(node["~machines"], { name, payload }).pipe(
        Effect.match({ onSuccess: () => "Done", onFailure: ({ reason }) => specificOf(reason)._tag }),
        Effect.provideService(Caller.Current, { kind: "client", id: "ann", role: "operator" })
      )
    assert.strictEqual(yield* call(read), "Done")
    // Both are accepted before the first one bans their caller.
    assert.sameMembers(yield* Effect.forEach([write, write], call, { concurrency: 2 }), [
      "Done",
      "AccessDenied"
    ])
    assert.deepStrictEqual(yield* Effect.forEach([read, write], call), ["AccessDenied", "AccessDenied"])
  }).pipe(Effect.provide(Guarded.layerMemory))
)

it.effect("the application can neither call nor schedule them", () =>
  Effect.gen(function* () {
    const open = yield* Open
    assert.sameMembers(Object.keys(open), ["Plan", "state"])
    assert.include((yield* Effect.flip(open.Plan())).message, "no such command or job")
  }).pipe(Effect.provide(Open.layerMemory))
)
