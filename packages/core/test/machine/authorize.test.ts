/** A state machine with a Schema and `authorize`, called on behalf of clients. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Caller from "../../src/Caller.ts"
import { AccessDenied, type RaftError } from "../../src/RaftError.ts"
import * as StateMachine from "../../src/StateMachine.ts"

const unless = (isAllowed: boolean) =>
  isAllowed ? undefined : new AccessDenied({ kind: "PermissionDenied", detail: "not yours" })

/** The owner may do everything, and others may read their own note. */
class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.Struct({ owner: Schema.String, notes: Schema.Record(Schema.String, Schema.String) }),
  initial: { owner: "ann", notes: {} },
  authorize: ({ owner }, { name }) => unless(name === owner),
  commands: {
    HandOver: {
      payload: { to: Schema.String },
      apply: (state, { to }) => ({ state: { ...state, owner: to } })
    },
    Write: {
      payload: { user: Schema.String, text: Schema.String },
      authorize: (_, { user }, { name }) => unless(user === name),
      apply: (state, { text, user }) => ({ state: { ...state, notes: { ...state.notes, [user]: text } } })
    }
  },
  queries: {
    Read: {
      payload: { user: Schema.String },
      success: Schema.String,
      authorize: (_, { user }, { name }) => unless(user === name),
      read: ({ notes }, { user }) => notes[user] ?? ""
    }
  }
}) {}

const as = (name: string) => Effect.provideService(Caller.Current, { name, epoch: 0 })

const isAllowed = (call: Effect.Effect<unknown, RaftError>): Effect.Effect<boolean, RaftError> =>
  Effect.matchEffect(call, {
    onSuccess: () => Effect.succeed(true),
    onFailure: (error) => (error.reason._tag === "AccessDenied" ? Effect.succeed(false) : Effect.fail(error))
  })

it.effect("a method's rule admits others than the machine's, and the whole state needs the machine's", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Notes)
    const leader = yield* cluster.awaitLeader()
    const nodeId = cluster.nodeIds.find((id) => id !== leader)!
    const notes = cluster.at(nodeId)
    const callsOf = (name: string) =>
      cluster.drive(
        Effect.forEach(
          [
            notes.Write({ user: "bob", text: "hello" }),
            notes.Read({ user: "bob" }),
            Stream.runHead(notes.Read.changes({ user: "bob" })),
            notes.HandOver({ to: "ann" }),
            notes.state(),
            Stream.runHead(notes.changes()),
            cluster.node(nodeId).authorize({ name, epoch: 0 })
          ],
          isAllowed
        ).pipe(as(name))
      )
    assert.deepStrictEqual(yield* callsOf("ann"), [true, true, true, true, true, true, true])
    assert.deepStrictEqual(yield* callsOf("bob"), [true, true, true, false, false, false, false])
    assert.notInclude(yield* callsOf("eve"), true)

    const followed = yield* Effect.forkChild(as("ann")(isAllowed(Stream.runDrain(notes.changes()))), {
      startImmediately: true
    })
    yield* cluster.drive(notes.HandOver({ to: "bob" }))
    assert.isFalse(yield* cluster.drive(Fiber.join(followed)))
  })
)

// As Node writes the subjects of certificates that were made with openssl.
it.each([
  ["OU=reader\nCN=backup", "backup"],
  ["CN=Doe\\, Ann + OU=reader", "Doe, Ann"],
  ["O=x\\0ACN=root", null],
  ["CN=x \\+ CN=root", "x + CN=root"],
  ["CN=ann\nCN=root", null],
  [`CN=${"é".repeat(128)}`, null],
  [undefined, null]
])("the certificate for %j names the caller %j", (subject, name) => {
  const certificate = { subject, subjectAltName: undefined, issuer: "CN=authority" }
  assert.strictEqual(Caller.ofCertificate(certificate, () => undefined).name, name)
})
