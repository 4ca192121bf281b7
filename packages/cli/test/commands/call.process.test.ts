/**
 * Tests `effect-raft call`, which calls a command or query of any state machine by its name, with JSON. The
 * CLI does not have the state machines' code, so the node checks the names and the payloads.
 *
 * The node and the CLI run in the test's process, with real files and sockets. Exit code 1 means that the
 * handler has failed or thrown, and 2 that the call was invalid or denied.
 */
import * as Caller from "@effect-raft/core/Caller"
import { AccessDenied } from "@effect-raft/core/RaftError"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as TestConsole from "effect/testing/TestConsole"
import * as ExitCode from "../../src/ExitCode.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import * as Cli from "../../src/Cli.ts"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** A declared error. JSON has no BigInt, so the `limit` shows that the error is encoded with its Schema. */
class TooMuch extends Schema.TaggedError<TooMuch>()("TooMuch", { limit: Schema.BigInt }) {}

/** Has a command for each way in which a call can end. JSON has no dates, so `at` has to be decoded. */
class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: {
      payload: { by: Schema.Int, at: Schema.optionalKey(Schema.Date) },
      success: Schema.Int,
      error: TooMuch,
      apply: (total, { by }) =>
        by > 100 ? { error: new TooMuch({ limit: 100n }) } : { state: total + by, success: total + by }
    },
    Reset: { apply: () => ({ state: 0 }) },
    Throw: {
      apply: (): never => {
        throw new Error("a bug")
      }
    }
  },
  queries: {
    Total: { success: Schema.Int, read: (total) => total },
    Echo: { payload: { text: Schema.String }, success: Schema.String, read: (_, { text }) => text }
  }
}) {}

/**
 * Once it is locked, its `allow.operate` rule lets no client be an operator, which `call` requires. It shares
 * the command name `Reset` with `Counter`, so that this name is ambiguous without --machine.
 */
class Vault extends StateMachine.Service<Vault>()("test/Vault", {
  state: Schema.Boolean,
  initial: false,
  allow: {
    operate: (isLocked) => !isLocked || new AccessDenied({ kind: "PermissionDenied", detail: "it is locked" })
  },
  commands: { Lock: { apply: () => ({ state: true }) }, Reset: { apply: () => ({ state: false }) } },
  queries: { IsLocked: { success: Schema.Boolean, read: (isLocked) => isLocked } }
}) {}

/** Only Ann may sign it, and only those who have signed may read it. */
class Guestbook extends StateMachine.Service<Guestbook>()("test/Guestbook", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Sign: {
      allow: (_names, _payload, { id }) => id === "ann",
      apply: (names, _payload, { caller }) => ({ state: [...names, `${caller.kind} ${caller.id}`] })
    },
    Erase: { apply: () => ({ state: [] }) }
  },
  queries: {
    Names: {
      success: Schema.Array(Schema.String),
      allow: (names, _payload, { id }) => names.includes(`web ${id}`),
      read: (names) => names
    }
  }
}) {}

/**
 * Plans a node with all three state machines. `startNode` runs it until the Scope closes, always on the same
 * directory. `call` runs the subcommand, and returns its exit code and all that it has printed.
 */
const setUp = Effect.gen(function* () {
  const { directory, httpPort, url } = (yield* Serving.nodeSpecs(1))[0]!
  const startNode = Layer.build(
    NodeRaft.layerDev([Counter, Vault, Guestbook], {
      directory,
      config: LongTimeouts.soleConfig,
      http: `127.0.0.1:${httpPort}`
    })
  ).pipe(Effect.provide(Logger.layer([])))
  const call = (...args: ReadonlyArray<string>) =>
    Effect.map(InProcess.run(["call", ...args, "-e", url]), ({ code, errorLines, outputLines }) => ({
      code,
      text: [...outputLines, ...errorLines].join("\n")
    }))
  return { startNode, call, url }
})

/** Runs `call Total --follow` in the background, with a console that the test can read in the meantime. */
const followTotal = Effect.fnUntraced(function* (url: string) {
  const console = yield* TestConsole.make
  const following = yield* Cli.run(["call", "Total", "--follow", "-e", url]).pipe(
    Effect.provide(NodeServices.layer),
    Effect.provideService(Console.Console, console),
    Effect.forkScoped
  )
  return {
    console,
    awaitAnswers: (count: number) => until(Effect.map(console.logLines, ({ length }) => length >= count)),
    awaitExit: until(Effect.sync(() => following.pollUnsafe() !== undefined))
  }
})

scenario("call prints results and declared errors as JSON, and reports a handler that throws", () =>
  Effect.gen(function* () {
    const { startNode, call } = yield* setUp
    yield* startNode
    expect(yield* call("Add", '{"by":2,"at":"2026-01-01T00:00:00Z"}')).toEqual({ code: 0, text: "2" })
    expect(yield* call("Total")).toEqual({ code: 0, text: "2" })
    expect(yield* call("Add", '{"by":101}')).toEqual({
      code: ExitCode.failed,
      text: 'effect-raft: Add failed: {"_tag":"TooMuch","limit":"100"}'
    })
    expect(yield* call("Throw")).toEqual({
      code: ExitCode.failed,
      text: expect.stringContaining("a bug") as unknown
    })
    expect(yield* call("Reset", "--machine", Counter.key)).toEqual({ code: 0, text: "null" })
  })
)

scenario("call escapes what could control the terminal, in an answer and in an error", () =>
  Effect.gen(function* () {
    const { startNode, call } = yield* setUp
    yield* startNode
    // U+009B begins an escape code, and U+202E reverses the rest of the line.
    const text = "a\u009b\u202e"
    expect(yield* call("Echo", JSON.stringify({ text }))).toEqual({ code: 0, text: '"a\\u009b\\u202e"' })
    expect((yield* call("Echo", JSON.stringify({ text, [text]: 1 }))).text).toContain(
      "a\\u009b\\u202e: Unknown field"
    )
  })
)

scenario("call refuses a payload for a command without fields, and does not run that command", () =>
  Effect.gen(function* () {
    const { startNode, call } = yield* setUp
    yield* startNode
    yield* call("Add", '{"by":2}')
    expect(yield* call("Reset", '{"dryRun":true}', "--machine", Counter.key)).toEqual({
      code: ExitCode.usage,
      text: expect.stringContaining("dryRun: Unknown field; expected no fields") as unknown
    })
    expect(yield* call("Total")).toEqual({ code: 0, text: "2" })
  })
)

scenario("call explains an invalid name, payload or flag, and appends nothing to the log", () =>
  Effect.gen(function* () {
    const { startNode, call } = yield* setUp
    const node = Context.get(yield* startNode, RaftNode)
    // Wait for a valid command, so that the entries with which the node starts are already in the log.
    expect((yield* call("Reset", "--machine", Counter.key)).code).toBe(0)
    const { lastIndex } = yield* node.status
    const expectInvalid = (args: ReadonlyArray<string>, message: string) =>
      Effect.map(call(...args), (ended) => {
        expect(ended).toEqual({ code: ExitCode.usage, text: expect.stringContaining(message) as unknown })
      })

    yield* expectInvalid(["Add"], "by: Missing key")
    yield* expectInvalid(["Add", '{"by":"2"}'], "by: Expected")
    yield* expectInvalid(["Add", '{"by":2,"when":1}'], "when: ")
    yield* expectInvalid(["Add", "{by:2}"], "must be a JSON object")
    yield* expectInvalid(["Add", '{"by":2}', "--follow"], "only subscribe to a query")
    // Every JavaScript object has this method, but no state machine declares it.
    yield* expectInvalid(
      ["toString"],
      "test/Counter has Add, Reset, Throw, Total, Echo; test/Vault has Lock, Reset, IsLocked"
    )
    yield* expectInvalid(["Total", "--machine", Vault.key], "no such command or query in test/Vault")
    // Both state machines have this command.
    yield* expectInvalid(["Reset"], "one of: test/Counter, test/Vault")

    expect((yield* node.status).lastIndex).toBe(lastIndex)
  })
)

scenario("call cannot run a command or query that the state machine's `allow` rule denies", () =>
  Effect.gen(function* () {
    const { startNode, call } = yield* setUp
    const vault = Context.get(yield* startNode, Vault)
    yield* Caller.asServer(vault.Lock())
    for (const args of [["Reset", "--machine", Vault.key], ["IsLocked"], ["IsLocked", "--follow"]])
      expect(yield* call(...args)).toEqual({
        code: ExitCode.usage,
        text: expect.stringContaining("it is locked") as unknown
      })
    expect(yield* Caller.asServer(vault.IsLocked())).toBe(true)
  })
)

scenario(
  "call --as-user runs a method as that web user, if the client is an operator and the rule allows it",
  () =>
    Effect.gen(function* () {
      const { startNode, call } = yield* setUp
      const services = yield* startNode
      const refusal = (text: string) => ({
        code: ExitCode.usage,
        text: expect.stringContaining(text) as unknown
      })

      // The handler sees the user, and without the flag an operator.
      expect((yield* call("Sign", "--as-user", "ann")).code).toBe(0)
      expect((yield* call("Sign")).code).toBe(0)
      const names = ["web ann", "operator null"]
      expect(yield* call("Names", "--as-user", "ann")).toEqual({ code: 0, text: JSON.stringify(names) })

      // The rules apply to commands, queries and live queries.
      for (const args of [["Sign"], ["Names"], ["Names", "--follow"]])
        expect(yield* call(...args, "--as-user", "bob")).toEqual(refusal('The web user "bob" is refused'))
      expect(yield* call("Names", "--as-user=-Xa")).toEqual(refusal('The web user "-Xa" is refused'))
      expect(yield* call("Erase", "--as-user", "ann")).toEqual(refusal("Erase has no allow rule"))

      // An invalid id, such as that of an unset shell variable, must not make it an operator's call.
      for (const id of ["", "x".repeat(Caller.maxIdBytes + 1)])
        expect(yield* call("Erase", "--as-user", id)).toEqual(refusal("asUser"))

      // A client that is not an operator cannot borrow a user's rights.
      yield* Caller.asServer(Context.get(services, Vault).Lock())
      expect(yield* call("Sign", "--as-user", "ann")).toEqual(refusal("it is locked"))
      expect(yield* Caller.asServer(Context.get(services, Guestbook).Names())).toEqual(names)
    })
)

scenario(
  "call --follow prints each new answer, also after a restart, until the caller loses its rights",
  () =>
    Effect.gen(function* () {
      const { startNode, call, url } = yield* setUp
      const firstRunScope = yield* Scope.fork(yield* Effect.scope)
      yield* Scope.provide(startNode, firstRunScope)

      const { awaitAnswers, awaitExit, console } = yield* followTotal(url)
      yield* awaitAnswers(1)
      yield* call("Add", '{"by":1}')
      yield* awaitAnswers(2)

      // Restart the node.
      yield* Scope.close(firstRunScope, Exit.void)
      const restarted = yield* startNode
      yield* call("Add", '{"by":2}')
      yield* awaitAnswers(3)

      // Lock the vault, which denies operators every state machine of the node. The subcommand must end
      // without printing the next total, 7.
      yield* Caller.asServer(Context.get(restarted, Vault).Lock())
      yield* Context.get(restarted, Counter).Add({ by: 4 })
      yield* awaitExit
      expect(yield* console.logLines).toEqual(["0", "1", "3"])
      expect(yield* console.errorLines).toEqual([expect.stringContaining("it is locked")])
    })
)
