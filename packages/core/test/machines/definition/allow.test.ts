/**
 * Tests who may call a state machine: its `allow` rules, the roles of certificates, and the owners of
 * sessions.
 *
 * - An _operator_ is a client that passes the rule `allow.operate`, and may do everything. Any other caller
 *   needs the `allow` rule of the method.
 * - A client's certificate may have a _role_. A command needs the role `writer`, unless it names another.
 * - A _session_ keeps a client's replies for retries. Its _owner_ is the caller that has opened it. A
 *   _record_ is an encoded request within a session.
 *
 * Tests that forge requests pass them directly to a node's client service. Others call a test cluster as an
 * application would, or call the functions of `Authorization.ts` without a node. For those, `standalone`
 * gives the initial state of a state machine.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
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

/**
 * Its `owner` is the operator. Others may write and read their own note, and open a session if they have an
 * id.
 */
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

/** Has no `allow` rules, but its command needs a certificate with the role `operator`. */
class Switch extends StateMachine.Service<Switch>()("test/Switch", {
  state: Schema.Boolean,
  initial: false,
  commands: { Flip: { role: "operator", apply: (isOn) => ({ state: !isOn }) } }
}) {}

/** No client is an operator, and everybody may post. */
class Board extends StateMachine.Service<Board>()("test/Board", {
  state: Schema.Int,
  initial: 0,
  allow: { operate: () => false },
  commands: { Post: { allow: () => true, apply: (count) => ({ state: count + 1 }) } }
}) {}

/** A hand-written codec that passes on every key that a client has sent. */
const json = {
  encode: (payload: object) => new TextEncoder().encode(JSON.stringify(payload)),
  decode: (bytes: Uint8Array) => JSON.parse(new TextDecoder().decode(bytes)) as { readonly text: string }
}

/** Everybody may call `Post`, whose payload is encoded by `json`. */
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

const encodedPost = Wall.internals.machine.command.encode(Object.assign({ _tag: "Post" }, { text: "hello" }))

/** Makes the calls of an effect on behalf of the client `name`. */
const asClient = (name: string) => Effect.provideService(Caller.Current, { kind: "client", id: name })

/** Runs a call, and returns false if access is denied. Any other error fails the test. */
const isAllowed = (call: Effect.Effect<unknown, RaftError>): Effect.Effect<boolean, RaftError> =>
  Effect.matchEffect(call, {
    onSuccess: () => Effect.succeed(true),
    onFailure: (error) =>
      specificOf(error.reason)._tag === "AccessDenied" ? Effect.succeed(false) : Effect.fail(error)
  })

/**
 * Defines a test twice: with the client service of a sole leader, and with that of a follower.
 * `afterRedirect` makes the follower forward requests to the leader, instead of redirecting the client.
 */
const accessTest = <Self, Name extends string, State, Command, Methods, E>(
  machine: StateMachine.Class<Self, Name, State, Command, Methods>,
  title: string,
  body: (cluster: Nodes, clientService: RaftClientService["Service"]) => Effect.Effect<void, E>
) => {
  const clusterTest = clusterTestOf(machine)
  clusterTest(title, { size: 1 }, (cluster) =>
    Effect.flatMap(cluster.awaitLeader(), (leader) => body(cluster, cluster.local(leader).clientService))
  )
  clusterTest(`${title}, through a follower`, { size: 2 }, (cluster) =>
    Effect.flatMap(cluster.awaitLeader(), (leader) => {
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      return body(cluster, afterRedirect(cluster.local(follower).clientService))
    })
  )
}

describe("allow rules", () => {
  it.effect("only the operator may use every method and the whole state, and only until she hands over", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Notes)
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((id) => id !== leader)!
      const notes = cluster.at(Notes, follower)

      /** Tries each kind of call on behalf of a client, and says which were allowed. */
      const permissionsOf = (name: string) =>
        cluster.drive(
          Effect.all({
            write: isAllowed(notes.Write({ user: "bob", text: "hello" })),
            read: isAllowed(notes.Read({ user: "bob" })),
            subscribe: isAllowed(Stream.runHead(notes.Read.changes({ user: "bob" }))),
            handOver: isAllowed(notes.HandOver({ to: "ann" })),
            wholeState: isAllowed(notes.state()),
            operate: isAllowed(cluster.node(follower).requireOperator({ kind: "client", id: name }))
          }).pipe(asClient(name))
        )

      // Ann is the operator, the note is Bob's, and Eve has no rights.
      const onBobsNote = { write: true, read: true, subscribe: true }
      assert.deepStrictEqual(yield* permissionsOf("ann"), {
        ...onBobsNote,
        handOver: true,
        wholeState: true,
        operate: true
      })
      assert.deepStrictEqual(yield* permissionsOf("bob"), {
        ...onBobsNote,
        handOver: false,
        wholeState: false,
        operate: false
      })
      assert.notInclude(Object.values(yield* permissionsOf("eve")), true)

      // When Ann is no longer the operator, her running subscription to Bob's note ends with a denial.
      const subscribeAsAnn = asClient("ann")(isAllowed(Stream.runDrain(notes.Read.changes({ user: "bob" }))))
      const subscription = yield* Effect.forkChild(subscribeAsAnn, { startImmediately: true })
      yield* cluster.drive(notes.HandOver({ to: "bob" }))
      assert.isFalse(yield* cluster.drive(Fiber.join(subscription)))
    })
  )

  // A retry skips the method's rule and gets the reply that is kept under its idempotency key. Eve must not
  // get Ann's reply in this way.
  it("a client that is not an operator cannot call on behalf of a web user, even in a retry", () => {
    const { machine } = Board.internals
    const forged = { kind: "web", id: "ann", via: { kind: "client", id: "eve" } } as const
    const getCall = () => ({ _tag: "Post" })
    const isRetry = () => true
    const denial = checkProposal(machine, standalone(machine).view(), forged, getCall, isRetry)
    assert.strictEqual(denial?._tag, "AccessDenied")
  })

  /**
   * Returns what `authorize` decides for each kind of call, if every rule returns `verdict`. The rules are
   * put directly into the finished definition, so they lack the wrappers that normally check their results.
   */
  const authorizeEachCall = (verdict: unknown) => {
    const { machine } = Notes.internals
    const { commands } = machine.definition
    const rule = () => verdict as boolean
    const definition = {
      ...machine.definition,
      allow: { operate: rule, session: rule },
      commands: { ...commands, Write: { ...commands["Write"]!, allow: rule } }
    }
    const currentState = standalone(machine).view().current
    // No call (which only an operator passes), a session, a command without a rule, and a command with one.
    const calls = [undefined, sessionCall, { _tag: "HandOver" }, { _tag: "Write" }]
    return calls.map((call) =>
      authorize({ ...machine, definition }, currentState, { kind: "client", id: "eve" }, () => call)
    )
  }

  it("a rule that returns anything other than true denies, even if nothing has checked its result", () => {
    for (const verdict of [
      false,
      undefined,
      1,
      "yes",
      Promise.resolve(false),
      { kind: "operator", id: null }
    ])
      for (const authorized of authorizeEachCall(verdict)) assert.instanceOf(authorized, AccessDenied)
  })

  it("the caller gets the AccessDenied that a rule returns", () => {
    const denial = new AccessDenied({ kind: "PermissionDenied", detail: "banned" })
    for (const authorized of authorizeEachCall(denial)) assert.strictEqual<unknown>(authorized, denial)
  })

  /** Version 1 of `Board`, which changes the payload of `Post` and adds a query. */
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

  it.effect(
    "until its version is active, a new or changed method fails with VersionNotActive, not with a denial",
    () =>
      Effect.gen(function* () {
        // The option keeps the group at version 0.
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

  it.each([Caller.web("eve"), undefined])(
    "keys that a hand-written codec returns replace neither the method nor the caller (%j)",
    (caller) => {
      const forged = json.encode({ text: "hello", _tag: "Clear", "~caller": { kind: "client", id: "boss" } })
      // An encoded command begins with the four bytes that identify its method.
      const methodId = encodedPost.subarray(0, 4)
      const body = Uint8Array.from([...methodId, ...forged])
      assert.deepStrictEqual<object>(
        Wall.internals.machine.command.decode(Envelope.encode({ caller, body })),
        {
          _tag: "Post",
          text: "hello",
          ...(caller && { "~caller": caller })
        }
      )
    }
  )
})

describe("roles", () => {
  accessTest(
    Switch,
    "a machine without allow rules still checks roles, and a client without id and role is not named in its entry",
    (cluster, clientService) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const command = Switch.internals.machine.command.encode({ _tag: "Flip" })

        // Three clients without an id propose the command. The last one has no role either.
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

        // The last client's entry consists of the command alone, without a header that names a caller.
        assert.deepStrictEqual(Array.from(cluster.applied(leader).at(-1)!.payload), Array.from(command))
      })
  )

  // Three alternatives for the next version of `Switch`.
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
    {
      verdict: "forbidden",
      change: "redefines it without a role",
      next: FixedSwitch,
      expectedDenial: "Forbidden"
    },
    {
      verdict: "forbidden",
      change: "drops it, but is not active yet",
      next: NoSwitch,
      expectedDenial: "Forbidden"
    },
    {
      verdict: "allowed",
      change: "names the role writer",
      next: OpenSwitch,
      expectedDenial: undefined
    }
  ])(
    "a writer's call of a command for operators is $verdict if the next version $change",
    ({ expectedDenial, next }) => {
      const { machine } = next.internals
      // The client has the old version.
      const flip = () => machine.command.decode(Switch.internals.machine.command.encode({ _tag: "Flip" }))
      const denial = checkProposal(
        machine,
        standalone(machine).view(),
        { kind: "client", id: "ann", role: "writer" },
        flip
      )
      assert.strictEqual<string | undefined>(denial?._tag, expectedDenial)
    }
  )
})

describe("the owner of a session", () => {
  /** Sends one request on a new connection of `caller`, and waits for the answer. */
  const sendRequest = Effect.fnUntraced(function* (
    to: {
      readonly cluster: Nodes
      readonly clientService: RaftClientService["Service"]
      readonly machineName: string
    },
    caller: Caller.Caller,
    request: ClientRequest
  ) {
    const answered = yield* Deferred.make<ClientAnswer>()
    const answer = (given: ClientAnswer) => Deferred.doneUnsafe(answered, Effect.succeed(given))
    to.clientService.accept({ machineName: to.machineName, caller, answer }).take([request])
    return yield* to.cluster.drive(Deferred.await(answered))
  })

  // Each request has a connection of its own, so all can have the same id.
  const openSession: ClientRequest = { _tag: "OpenSession", id: 1 }
  const inSession = (record: Uint8Array): ClientRequest => ({ _tag: "Session", id: 1, record })

  accessTest(Notes, "a session serves only the caller that has opened it", (cluster, clientService) =>
    Effect.gen(function* () {
      /**
       * Returns the session's answer to a request of the client `id`, or the reason why the request failed.
       */
      const send = Effect.fnUntraced(function* (id: string | null, request: ClientRequest) {
        const answer = yield* sendRequest(
          { cluster, clientService, machineName: Notes.key },
          { kind: "client", id },
          request
        )
        if (answer._tag === "Done") return SessionRecord.answerCodec.decode(answer.bytes)
        return answer._tag === "Failed" ? answer.reason : assert.fail(answer._tag)
      })
      const outcomeOf = (id: string, record: Uint8Array) =>
        Effect.map(send(id, inSession(record)), ({ _tag }) => _tag)

      // `allow.session` refuses a client without an id, and admits Bob.
      assert.strictEqual((yield* send(null, openSession))._tag, "AccessDenied")
      const opened = yield* send("bob", openSession)
      assert(opened._tag === "Opened")
      const { session } = opened
      /** The session's first command, which writes the note of `user`. */
      const writeNoteOf = (user: string) =>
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

      // The rule of `Write` applies within a session too.
      assert.strictEqual(yield* outcomeOf("bob", writeNoteOf("eve")), "AccessDenied")
      assert.strictEqual(yield* outcomeOf("bob", writeNoteOf("bob")), "Applied")

      // To Eve, the session does not exist. Otherwise she would get the reply that it keeps for Bob.
      assert.strictEqual(yield* outcomeOf("eve", writeNoteOf("eve")), "Expired")
      assert.strictEqual(yield* outcomeOf("eve", close), "Expired")

      // Nor can she name Bob as the owner in the record, which only the receiving node may do.
      for (const record of [writeNoteOf("bob"), close])
        assert.strictEqual(
          yield* outcomeOf("eve", Envelope.addOwner(record, { kind: "client", id: "bob" })),
          "InvalidCommand"
        )

      // The session is still open for Bob.
      assert.strictEqual(yield* outcomeOf("bob", close), "Done")
    })
  )

  accessTest(
    Switch,
    "an anonymous client cannot close a session by naming its owner",
    (cluster, clientService) =>
      Effect.gen(function* () {
        const send = (id: string | null, request: ClientRequest) =>
          sendRequest({ cluster, clientService, machineName: Switch.key }, { kind: "client", id }, request)
        const answer = yield* send("bob", openSession)
        const opened = answer._tag === "Done" ? SessionRecord.answerCodec.decode(answer.bytes) : answer
        assert(opened._tag === "Opened")

        // Without `allow` rules, a node adds no owner to the record of an anonymous client. So it must refuse
        // a record that already has one.
        const close = SessionRecord.encode({ _tag: "Close", session: opened.session })
        const record = Envelope.addOwner(close, { kind: "client", id: "bob" })
        const forged = yield* send(null, inSession(record))
        assert.include(
          forged._tag === "Failed" ? forged.reason.message : forged._tag,
          "cannot name the owner"
        )
      })
  )

  const confusableCallers: ReadonlyArray<{ title: string; intruder: Caller.Caller; owner: Caller.Caller }> = [
    {
      title: "a writer without a name cannot use the session of a node",
      intruder: { kind: "client", id: null, role: "writer" },
      owner: { kind: "client", id: "n1", role: "node" }
    },
    {
      title: "a web user cannot use the session of a client with the same id",
      intruder: Caller.web("bob"),
      owner: { kind: "client", id: "bob" }
    }
  ]

  for (const { intruder, owner, title } of confusableCallers)
    accessTest(Wall, title, (cluster, clientService) =>
      Effect.gen(function* () {
        const send = Effect.fnUntraced(function* (caller: Caller.Caller, request: ClientRequest) {
          const done = yield* sendRequest({ cluster, clientService, machineName: Wall.key }, caller, request)
          assert(done._tag === "Done")
          return SessionRecord.answerCodec.decode(done.bytes)
        })
        const opened = yield* send(owner, openSession)
        assert(opened._tag === "Opened")
        const record = SessionRecord.encode({
          _tag: "Command",
          session: opened.session,
          sequence: 1,
          acknowledgedBelow: 0,
          command: encodedPost
        })
        assert.strictEqual((yield* send(intruder, inSession(record)))._tag, "Expired")
        assert.strictEqual((yield* send(owner, inSession(record)))._tag, "Applied")
      })
    )
})
