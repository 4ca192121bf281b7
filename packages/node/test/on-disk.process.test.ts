/**
 * Tests that the operator's tools work for `NodeRaft.layerOnDisk`, a node that keeps its state in the
 * application's own storage engine: HTTP probes and metrics, the CLI, the autopilot, and SIGTERM.
 *
 * The nodes have real files and ports, and `Command.run` runs the real CLI as a child process. The engine is
 * a fake, `ListEngine`, which appends each command to a list of texts in memory. That list survives a restart
 * of its node.
 */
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

/** Enough commands for the nodes to take snapshots and drop the start of their logs (see `config`). */
const commandCount = 30

// The phases of this test share one cluster, and each builds on the data of the one before.
Command.scenario(
  "an on-disk node reports its status, is rebuilt after losing its data, and can be inspected and recovered",
  () =>
    Effect.gen(function* () {
      const root = yield* Command.temporaryDirectory
      const members = yield* Command.addresses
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
      yield* Effect.repeat(n2.raft.propose(toBytes("text")), { times: commandCount - 1 })

      // The readiness probe, the metrics and the CLI's status work. The applied index is in the thirties,
      // because the log has a few entries of Raft's own besides the commands.
      yield* Http.awaitReady(n3.url)
      const metrics = yield* Http.request("GET", `${n3.url}/metrics`)
      assert.match(metrics.text, /^raft_applied_index{.*n3.*} 3\d$/m)
      const status = yield* Command.run(["status", "--endpoint", n1.url])
      assert.match(status.stdout, /n1 .*voter .*Healthy/)

      // n3 loses Raft's directory, but keeps its engine's data. It refuses to start with only that half.
      const n3Directory = join(root, "n3")
      yield* n3.stop
      rmSync(n3Directory, { recursive: true })
      const refusal = yield* Effect.flip(Effect.scoped(start("n3")))
      assert.include(refusal.message, "belongs to a different log")

      // With an empty engine too, it starts. The autopilot _rebuilds_ it: it makes n3 a learner until that
      // has caught up, which takes one snapshot.
      engines.n3.current = empty
      const rebuilt = yield* start("n3")
      yield* Http.awaitReady(rebuilt.url)
      assert.strictEqual(engines.n3.count("install"), 1)
      assert.lengthOf(engines.n3.current.texts, commandCount)

      // The stopped node's directory has one snapshot file, and no unfinished one (`.part`) besides.
      // `inspect` explains that the state itself is elsewhere.
      yield* Effect.all([n1.stop, n2.stop, rebuilt.stop])
      const snapshotFiles = readdirSync(n3Directory).filter((name) => /snapshot|part/.test(name))
      assert.lengthOf(snapshotFiles, 1)
      const inspection = yield* Command.run(["inspect", n3Directory])
      assert.include(inspection.stdout, "in the application's storage engine")

      // `recover` makes n3 the only member, so that it accepts a command while the others are down.
      yield* Command.run(["recover", "--directory", n3Directory, "--force", "--remove=n1", "--remove=n2"])
      const recovered = yield* start("n3")
      yield* recovered.raft.propose(toBytes("alone"))
      assert.lengthOf(engines.n3.current.texts, commandCount + 1)
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)

Command.scenario("SIGTERM ends a process whose engine hangs in a write, and its log names the call", () =>
  Effect.gen(function* () {
    const directory = yield* Command.temporaryDirectory
    const { n1 } = yield* Command.addresses
    // This program sends itself SIGTERM while its engine hangs in `apply`. Its node then cannot close, so
    // after ten seconds the process should kill itself.
    const program = join(import.meta.dirname, "support/hung-engine.ts")
    const { error, status, stdout } = spawnSync(process.execPath, [program, n1, directory], {
      encoding: "utf8",
      timeout: 120_000,
      killSignal: "SIGKILL"
    })
    // `error` would be set if the timeout of `spawnSync` had had to end the process.
    assert.isUndefined(error)
    assert.notStrictEqual(status, 0)
    assert.include(stdout, "still waiting for apply")
  })
)
