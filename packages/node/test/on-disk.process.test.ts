/** `NodeRaft.layerOnDisk` is operated like a service on `Raft`. */
import { OnDiskRaft, OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Scope from "effect/Scope"
import { spawnSync } from "node:child_process"
import { readdirSync, rmSync } from "node:fs"
import { join } from "node:path"
import * as Command from "../../../tests/support/Command.ts"
import { empty, ListEngine, toBytes } from "../../../tests/support/fixtures/ListEngine.ts"
import * as Http from "../../../tests/support/Http.ts"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"

Command.scenario(
  "it has probes, metrics and a status, is rebuilt by the autopilot, and can be inspected and recovered",
  () =>
    Effect.gen(function* () {
      const [root, members] = [yield* Command.temporaryDirectory, yield* Command.addresses]
      const engines = { n1: new ListEngine(), n2: new ListEngine(), n3: new ListEngine() }
      const config = { ...LongTimeouts.config, snapshotEveryEntries: 10, snapshotTrailingEntries: 1 }
      const start = Effect.fnUntraced(function* (nodeId: keyof typeof engines) {
        const scope = yield* Scope.fork(yield* Effect.scope)
        const options = {
          nodeId,
          members,
          config,
          directory: join(root, nodeId),
          http: "127.0.0.1:0",
          autopilot: true
        }
        const layer = Layer.provide(
          NodeRaft.layerOnDisk(options),
          Layer.succeed(OnDiskStateMachine, engines[nodeId].machine)
        )
        const context = yield* Layer.buildWithScope(layer, scope)
        const { url } = Context.get(context, NodeHttp.Server)
        return { raft: Context.get(context, OnDiskRaft), url, stop: Scope.close(scope, Exit.void) }
      })
      const [n1, n2, n3] = yield* Effect.all([start("n1"), start("n2"), start("n3")])
      yield* Effect.repeat(n2.raft.propose(toBytes("text")), { times: 29 })
      yield* Http.awaitReady(n3.url)
      assert.match(
        (yield* Http.request("GET", `${n3.url}/metrics`)).text,
        /^raft_applied_index{.*n3.*} 3\d$/m
      )
      assert.match((yield* Command.run(["status", "--endpoint", n1.url])).stdout, /n1 .*voter .*Healthy/)

      yield* n3.stop
      rmSync(join(root, "n3"), { recursive: true })
      assert.include((yield* Effect.flip(Effect.scoped(start("n3")))).message, "belongs to a different log")
      engines.n3.current = empty
      const rebuilt = yield* start("n3")
      yield* Http.awaitReady(rebuilt.url)
      assert.deepStrictEqual([engines.n3.count("install"), engines.n3.current.texts.length], [1, 30])

      yield* Effect.all([n1.stop, n2.stop, rebuilt.stop])
      const directory = join(root, "n3")
      assert.lengthOf(
        readdirSync(directory).filter((name) => /snapshot|part/.test(name)),
        1
      )
      assert.include(
        (yield* Command.run(["inspect", directory])).stdout,
        "in the application's storage engine"
      )
      yield* Command.run(["recover", "--directory", directory, "--force", "--remove=n1", "--remove=n2"])
      const recovered = yield* start("n3")
      yield* recovered.raft.propose(toBytes("alone"))
      assert.lengthOf(engines.n3.current.texts, 31)
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)

Command.scenario("SIGTERM ends a process whose engine hangs in a write, and its log names the call", () =>
  Effect.gen(function* () {
    const [directory, { n1 }] = [yield* Command.temporaryDirectory, yield* Command.addresses]
    const program = join(import.meta.dirname, "support/hung-engine.ts")
    const { error, status, stdout } = spawnSync(process.execPath, [program, n1, directory], {
      encoding: "utf8",
      timeout: 120_000,
      killSignal: "SIGKILL"
    })
    assert.isUndefined(error)
    assert.notStrictEqual(status, 0)
    assert.include(stdout, "still waiting for apply")
  })
)
