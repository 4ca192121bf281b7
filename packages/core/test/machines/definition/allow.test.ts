/** A state machine with a Schema and `allow`, called on behalf of clients. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Caller from "../../../src/Caller.ts"
import type { Nodes } from "@effect-raft/testing/internal/cluster/Nodes"
import { afterRedirect } from "../../../../../tests/support/ForwardingFollower.ts"
import type {
  ClientAnswer,
  ClientRequest,
  RaftClientService
} from "../../../src/internal/service/ports/RaftClientTransport.ts"
import { AccessDenied, type RaftError, specificOf } from "../../../src/RaftError.ts"
import * as Envelope from "../../../src/internal/machines/model/Envelope.ts"
import * as SessionRecord from "../../../src/internal/machines/sessions/SessionRecord.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { clusterTestOf } from "../../../../../tests/support/ClusterTest.ts"
import { standalone } from "../../../../../tests/support/fixtures/Standalone.ts"
import { sessionCall } from "../../../src/internal/machines/model/Handler.ts"
import { authorize, checkProposal } from "../../../src/internal/machines/definition/Authorization.ts"

/** The owner may do everything, and others may read their own note. */
class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.Struct({ owner: Schema.String, notes: Schema.Record(Schema.String, Schema.String) }),
  initial: { owner: "ann", notes: {} },
  allow: { operate: ({ owner }, { id }) => id === owner, session: (_, { id }) => id !== null },
  commands: {
    HandOver: {
      payload: { to: Schema.String },
      apply: (state, { to }) => ({ state: { ...state, owner: to } })
    },
    Write: {
      payload: { user: Schema.String, text: Schema.String },
      allow: (_, { user }, { id }) => user === id,
      apply: (state, { text, user }) => ({ state: { ...state, notes: { ...state.notes, [user]: text } } })
    }
  },
  queries: {
    Read: {
      payload: { user: Schema.String },
      success: Schema.String,
      allow: (_, { user }, { id }) => user === id,
      read: ({ notes }, { user }) => notes[user] ?? ""
    }
  }
}) {}

const as = (name: string) => Effect.provideService(Caller.Current, { kind: "client", id: name })

const isAllowed = (call: Effect.Effect<unknown, RaftError>): Effect.Effect<boolean, RaftError> =>
  Effect.matchEffect(call, {
    onSuccess: () => Effect.succeed(true),
    onFailure: (error) =>
      specificOf(error.reason)._tag === "AccessDenied" ? Effect.succeed(false) : Effect.fail(error)
  })

it.effect("a caller who may not do everything can use single methods, but not the whole state", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Notes)
    const leader = yield* cluster.awaitLeader()
    const nodeId = cluster.nodeIds.find((id) => id !== leader)!
    const notes = cluster.at(Notes, nodeId)
    const callsOf = (name: string) =>
      cluster.drive(
        Effect.forEach(
          [
            notes.Write({ user: "bob", text: "hello" }),
            notes.Read({ user: "bob" }),
            Stream.runHead(notes.Read.changes({ user: "bob" })),
            notes.HandOver({ to: "ann" }),
            notes.state(),
            cluster.node(nodeId).requireOperator({ kind: "client", id: name })
          ],
          isAllowed
        ).pipe(as(name))
      )
    assert.deepStrictEqual(yield* callsOf("ann"), [true, true, true, true, true, true])
    assert.deepStrictEqual(yield* callsOf("bob"), [true, true, true, false, false, false])
    assert.notInclude(yield* callsOf("eve"), true)

    const followed = yield* Effect.forkChild(
      as("ann")(isAllowed(Stream.runDrain(notes.Read.changes({ user: "bob" })))),
      {
        startImmediately: true
      }
    )
    yield* cluster.drive(notes.HandOver({ to: "bob" }))
    assert.isFalse(yield* cluster.drive(Fiber.join(followed)))
  })
)

/** Runs a test at the leader, and through a follower that forwards. */
const accessTest = <Self, Name extends string, State, Command, Methods, E>(
  machine: StateMachine.Class<Self, Name, State, Command, Methods>,
  title: string,
  body: (cluster: Nodes, clientService: RaftClientService["Service"]) => Effect.Effect<void, E>
) => {
  for (const size of [1, 2])
    clusterTestOf(machine)(size === 1 ? title : `${title}, through a follower`, { size }, (cluster) =>
      Effect.flatMap(cluster.awaitLeader(), (leader) => {
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)
        const { clientService } = cluster.local(follower ?? leader)
        return body(cluster, follower === undefined ? clientService : afterRedirect(clientService))
      })
    )
}

accessTest(Notes, "a session serves only the caller that has opened it", (cluster, clientService) =>
  Effect.gen(function* () {
    const send = Effect.fnUntraced(function* (id: string | null, request: ClientRequest) {
      const answered = yield* Deferred.make<ClientAnswer>()
      clientService
        .accept({
          machineName: Notes.key,
          caller: { kind: "client", id },
          answer: (answer) => Deferred.doneUnsafe(answered, Effect.succeed(answer))
        })
        .take([request])
      const answer = yield* cluster.drive(Deferred.await(answered))
      if (answer._tag === "Done") return SessionRecord.answerCodec.decode(answer.bytes)
      return answer._tag === "Failed" ? answer.reason : assert.fail(answer._tag)
    })
    const tagFor = (id: string, record: Uint8Array) =>
      Effect.map(send(id, { _tag: "Session", id: 1, record }), ({ _tag }) => _tag)

    assert.strictEqual((yield* send(null, { _tag: "OpenSession", id: 1 }))._tag, "AccessDenied")
    const opened = yield* send("bob", { _tag: "OpenSession", id: 1 })
    assert(opened._tag === "Opened")
    const { session } = opened
    const write = (user: string) =>
      SessionRecord.encode({
        _tag: "Command",
        session,
        sequence: 1,
        acknowledgedBelow: 0,
        command: Notes.internals.machine.command.encode(
          Object.assign({ _tag: "Write" }, { user, text: "hello" })
        )
      })
    const close = SessionRecord.encode({ _tag: "Close", session })
    assert.strictEqual(yield* tagFor("bob", write("eve")), "AccessDenied")
    assert.strictEqual(yield* tagFor("bob", write("bob")), "Applied")
    // Otherwise she would get Bob's kept reply.
    assert.strictEqual(yield* tagFor("eve", write("eve")), "Expired")
    assert.strictEqual(yield* tagFor("eve", close), "Expired")
    for (const record of [write("bob"), close])
      assert.strictEqual(
        yield* tagFor("eve", Envelope.addOwner(record, { kind: "client", id: "bob" })),
        "InvalidCommand"
      )
    assert.strictEqual(yield* tagFor("bob", close), "Done")
  })
)

class Switch extends StateMachine.Service<Switch>()("test/Switch", {
  state: Schema.Boolean,
  initial: false,
  commands: { Flip: { role: "operator", apply: (isOn) => ({ state: !isOn }) } }
}) {}

accessTest(
  Switch,
  "without allow, roles are checked, and a client with neither name nor role is not in the log",
  (cluster, clientService) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const command = Switch.internals.machine.command.encode({ _tag: "Flip" })
      const answers: Array<string> = []
      for (const role of ["writer", "operator", undefined] as const)
        clientService
          .accept({
            machineName: Switch.key,
            caller: { kind: "client", id: null, role },
            answer: ({ _tag }) => answers.push(`${role} ${_tag}`)
          })
          .take([{ _tag: "Propose", id: 1, command }])
      yield* cluster.advance(100)
      assert.sameMembers(answers, ["writer Failed", "operator Done", "undefined Done"])
      assert.deepStrictEqual(Array.from(cluster.applied(leader).at(-1)!.payload), Array.from(command))
    })
)

class FixedSwitch extends StateMachine.Service<FixedSwitch>()("test/Switch", {
  previous: Switch,
  commands: { Flip: { apply: () => ({ state: true }) } }
}) {}

class NoSwitch extends StateMachine.Service<NoSwitch>()("test/Switch", {
  previous: Switch,
  without: ["Flip"],
  commands: { Off: { apply: () => ({ state: false }) } }
}) {}

class OpenSwitch extends StateMachine.Service<OpenSwitch>()("test/Switch", {
  previous: Switch,
  commands: { Flip: { role: "writer", apply: (isOn) => ({ state: !isOn }) } }
}) {}

it.each([
  ["defines it again", FixedSwitch, "Forbidden"],
  ["drops it, but is not active yet", NoSwitch, "Forbidden"],
  ["names another role", OpenSwitch, undefined]
])("a writer calls the command of an operator, and the next version %s", (_, { internals }, expected) => {
  const { machine } = internals
  const flip = () => machine.command.decode(Switch.internals.machine.command.encode({ _tag: "Flip" }))
  const denial = checkProposal(
    machine,
    standalone(machine).view(),
    { kind: "client", id: "ann", role: "writer" },
    flip
  )
  assert.strictEqual<string | undefined>(denial?._tag, expected)
})

class Board extends StateMachine.Service<Board>()("test/Board", {
  state: Schema.Int,
  initial: 0,
  allow: { operate: () => false },
  commands: { Post: { allow: () => true, apply: (count) => ({ state: count + 1 }) } }
}) {}

it("a client that may not forward web users cannot read their idempotency keys", () => {
  const { machine } = Board.internals
  const forged = { kind: "web", id: "ann", via: { kind: "client", id: "eve" } } as const
  const denial = checkProposal(
    machine,
    standalone(machine).view(),
    forged,
    () => ({ _tag: "Post" }),
    () => true
  )
  assert.strictEqual(denial?._tag, "AccessDenied")
})

/**
 * Asks `authorize` for each kind of call, with rules that lack the checks the compiler wraps them in.
 */
const authorizeUnchecked = (verdict: unknown) => {
  const { machine } = Notes.internals
  const { commands } = machine.definition
  const rule = () => verdict as boolean
  const definition = {
    ...machine.definition,
    allow: { operate: rule, session: rule },
    commands: { ...commands, Write: { ...commands["Write"]!, allow: rule } }
  }
  const at = standalone(machine).view().current
  return [undefined, sessionCall, { _tag: "HandOver" }, { _tag: "Write" }].map((call) =>
    authorize({ ...machine, definition }, at, { kind: "client", id: "eve" }, () => call)
  )
}

it("a rule that returns anything other than true denies, even if nothing has checked its result", () => {
  for (const verdict of [false, undefined, 1, "yes", Promise.resolve(false), { kind: "operator", id: null }])
    for (const authorized of authorizeUnchecked(verdict)) assert.instanceOf(authorized, AccessDenied)
})

it("the caller gets the AccessDenied that a rule returns", () => {
  const denial = new AccessDenied({ kind: "PermissionDenied", detail: "banned" })
  for (const authorized of authorizeUnchecked(denial)) assert.strictEqual<unknown>(authorized, denial)
})

class NextBoard extends StateMachine.Service<NextBoard>()("test/Board", {
  previous: Board,
  commands: {
    Post: {
      payload: { text: Schema.optionalKey(Schema.String) },
      allow: () => false,
      apply: (state) => ({ state })
    }
  },
  queries: { Count: { success: Schema.Int, read: (count) => count } }
}) {}

it.effect("before the switch, a caller of a new or changed method gets VersionNotActive, not a denial", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(NextBoard, { size: 1, config: { maxMachineVersion: 0 } })
    const board = cluster.at(NextBoard, "n1")
    const calls: ReadonlyArray<Effect.Effect<unknown, RaftError>> = [
      board.Post({ text: "" }),
      board.Count(),
      Stream.runHead(board.Count.changes())
    ]
    for (const call of calls) {
      const { reason } = yield* Effect.flip(
        Effect.provideService(call, Caller.Current, { kind: "client", id: "bob" })
      )
      assert.strictEqual(specificOf(reason)._tag, "VersionNotActive")
    }
  })
)

accessTest(
  Switch,
  "an anonymous client cannot close a session by naming its owner",
  (cluster, clientService) =>
    Effect.gen(function* () {
      const send = Effect.fnUntraced(function* (id: string | null, request: ClientRequest) {
        const answered = yield* Deferred.make<ClientAnswer>()
        const answer = (given: ClientAnswer) => Deferred.doneUnsafe(answered, Effect.succeed(given))
        clientService
          .accept({ machineName: Switch.key, caller: { kind: "client", id }, answer })
          .take([request])
        return yield* cluster.drive(Deferred.await(answered))
      })
      const first = yield* send("bob", { _tag: "OpenSession", id: 1 })
      const opened = first._tag === "Done" ? SessionRecord.answerCodec.decode(first.bytes) : first
      assert(opened._tag === "Opened")
      const close = SessionRecord.encode({ _tag: "Close", session: opened.session })
      const record = Envelope.addOwner(close, { kind: "client", id: "bob" })
      const forged = yield* send(null, { _tag: "Session", id: 1, record })
      assert.include(forged._tag === "Failed" ? forged.reason.message : forged._tag, "cannot name the owner")
    })
)

const sessionOwners: ReadonlyArray<readonly [string, Caller.Caller, Caller.Caller]> = [
  [
    "a writer without a name cannot use the session of a node",
    { kind: "client", id: null, role: "writer" },
    { kind: "client", id: "n1", role: "node" }
  ],
  [
    "a web user cannot use the session of a client with the same id",
    Caller.web("bob"),
    { kind: "client", id: "bob" }
  ]
]

const json = {
  encode: (payload: object) => new TextEncoder().encode(JSON.stringify(payload)),
  decode: (bytes: Uint8Array) => JSON.parse(new TextDecoder().decode(bytes)) as { readonly text: string }
}

class Wall extends StateMachine.Service<Wall>()("test/Wall", {
  state: Schema.String,
  initial: "",
  commands: {
    Post: {
      payload: { text: Schema.String },
      codecs: { payload: json },
      allow: () => true,
      apply: (_, { text }) => ({ state: text })
    },
    Clear: { apply: () => ({ state: "" }) }
  }
}) {}

const post = Wall.internals.machine.command.encode(Object.assign({ _tag: "Post" }, { text: "hello" }))

for (const [title, intruder, owner] of sessionOwners)
  accessTest(Wall, title, (cluster, clientService) =>
    Effect.gen(function* () {
      const send = Effect.fnUntraced(function* (caller: Caller.Caller, request: ClientRequest) {
        const answered = yield* Deferred.make<ClientAnswer>()
        const answer = (given: ClientAnswer) => Deferred.doneUnsafe(answered, Effect.succeed(given))
        clientService.accept({ machineName: Wall.key, caller, answer }).take([request])
        const done = yield* cluster.drive(Deferred.await(answered))
        assert(done._tag === "Done")
        return SessionRecord.answerCodec.decode(done.bytes)
      })
      const opened = yield* send(owner, { _tag: "OpenSession", id: 1 })
      assert(opened._tag === "Opened")
      const record = SessionRecord.encode({
        _tag: "Command",
        session: opened.session,
        sequence: 1,
        acknowledgedBelow: 0,
        command: post
      })
      assert.strictEqual((yield* send(intruder, { _tag: "Session", id: 1, record }))._tag, "Expired")
      assert.strictEqual((yield* send(owner, { _tag: "Session", id: 1, record }))._tag, "Applied")
    })
  )

it.each([Caller.web("eve"), undefined])(
  "a hand-written codec cannot replace the method or the caller %j",
  (caller) => {
    const forged = json.encode({ text: "hello", _tag: "Clear", "~caller": { kind: "client", id: "boss" } })
    const body = Uint8Array.from([...post.subarray(0, 4), ...forged])
    assert.deepStrictEqual<object>(Wall.internals.machine.command.decode(Envelope.encode({ caller, body })), {
      _tag: "Post",
      text: "hello",
      ...(caller && { "~caller": caller })
    })
  }
)
