/** `effect-raft call`, against machines whose code the command does not have. */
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
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import * as Cli from "../../src/Cli.ts"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

class TooMuch extends Schema.TaggedError<TooMuch>()("TooMuch", { limit: Schema.BigInt }) {}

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
  queries: { Total: { success: Schema.Int, read: (total) => total } }
}) {}

class Vault extends StateMachine.Service<Vault>()("test/Vault", {
  state: Schema.Boolean,
  initial: false,
  allow: {
    operate: (isLocked) => !isLocked || new AccessDenied({ kind: "PermissionDenied", detail: "it is locked" })
  },
  commands: { Lock: { apply: () => ({ state: true }) }, Reset: { apply: () => ({ state: false }) } },
  queries: { IsLocked: { success: Schema.Boolean, read: (isLocked) => isLocked } }
}) {}

const start = Effect.gen(function* () {
  const { directory, httpPort, url } = (yield* Serving.nodeSpecs(1))[0]!
  const boot = Layer.build(
    NodeRaft.layerDev([Counter, Vault], {
      directory,
      config: LongTimeouts.soleConfig,
      http: `127.0.0.1:${httpPort}`
    })
  ).pipe(Effect.provide(Logger.layer([])))
  const call = (...args: ReadonlyArray<string>) =>
    Effect.map(InProcess.run(["call", ...args, "-e", url]), ({ code, errorLines, outputLines }) => [
      code,
      [...outputLines, ...errorLines].join("\n")
    ])
  return { boot, call, url }
})

scenario("call prints answers as JSON, and a mistake is explained and does not reach the log", () =>
  Effect.gen(function* () {
    const { boot, call } = yield* start
    const node = Context.get(yield* boot, RaftNode)
    expect(yield* call("Add", '{"by":2,"at":"2026-01-01T00:00:00Z"}')).toEqual([0, "2"])
    expect(yield* call("Total")).toEqual([0, "2"])
    expect(yield* call("Add", '{"by":101}')).toEqual([
      1,
      'effect-raft: Add failed: {"_tag":"TooMuch","limit":"100"}'
    ])
    expect(yield* call("Throw")).toEqual([1, expect.stringContaining("a bug")])
    expect(yield* call("Reset", "--machine", Counter.key)).toEqual([0, "null"])

    const { lastIndex } = yield* node.status
    for (const [args, message] of [
      [["Add"], "by: Missing key"],
      [["Add", '{"by":"2"}'], "by: Expected"],
      [["Add", '{"by":2,"when":1}'], "when: "],
      [["Add", "{by:2}"], "must be a JSON object"],
      [["Add", '{"by":2}', "--follow"], "only subscribe to a query"],
      [["toString"], "test/Counter has Add, Reset, Throw, Total; test/Vault has Lock, Reset, IsLocked"],
      [["Total", "--machine", Vault.key], "no such command or query in test/Vault"],
      [["Reset"], "one of: test/Counter, test/Vault"]
    ] as const)
      expect(yield* call(...args)).toEqual([2, expect.stringContaining(message)])
    expect((yield* node.status).lastIndex).toBe(lastIndex)
  })
)

scenario("call is denied what the machine's allow denies", () =>
  Effect.gen(function* () {
    const { boot, call } = yield* start
    const vault = Context.get(yield* boot, Vault)
    yield* vault.Lock()
    for (const args of [["Reset", "--machine", Vault.key], ["IsLocked"], ["IsLocked", "--follow"]])
      expect(yield* call(...args)).toEqual([2, expect.stringContaining("it is locked")])
    expect(yield* vault.IsLocked()).toBe(true)
  })
)

scenario(
  "call --follow prints each new answer, also after a restart, until the caller loses its rights",
  () =>
    Effect.gen(function* () {
      const { boot, call, url } = yield* start
      const first = yield* Scope.fork(yield* Effect.scope)
      yield* Scope.provide(boot, first)
      const console = yield* TestConsole.make
      const following = yield* Cli.run(["call", "Total", "--follow", "-e", url]).pipe(
        Effect.provide(NodeServices.layer),
        Effect.provideService(Console.Console, console),
        Effect.forkScoped
      )
      const printed = (count: number) => until(Effect.map(console.logLines, ({ length }) => length >= count))
      yield* printed(1)
      yield* call("Add", '{"by":1}')
      yield* printed(2)
      yield* Scope.close(first, Exit.void)
      const context = yield* boot
      yield* call("Add", '{"by":2}')
      yield* printed(3)
      yield* Context.get(context, Vault).Lock()
      yield* Context.get(context, Counter).Add({ by: 4 })
      yield* until(Effect.sync(() => following.pollUnsafe() !== undefined))
      expect(yield* console.logLines).toEqual(["0", "1", "3"])
      expect(yield* console.errorLines).toEqual([expect.stringContaining("it is locked")])
    })
)
