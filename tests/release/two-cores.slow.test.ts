/** A project in which a package manager has installed the core twice. The second copy is a real one. */
import { afterAll, expect, it } from "@effect/vitest"
import { Groups, RaftStorage, RaftTransport, StateMachine } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import { RaftTest } from "@effect-raft/testing"
import { MachineWeb } from "@effect-raft/web"
import { Cause, Effect, Layer, Schema, type Scope } from "effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServer from "effect/http/HttpServer"
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import * as NodeUrl from "node:url"

const core = NodePath.resolve(import.meta.dirname, "../../packages/core")
const copy = NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-core-"))
afterAll(() => NodeFs.rmSync(copy, { recursive: true }))
for (const name of ["src", "package.json"])
  NodeFs.cpSync(NodePath.join(core, name), NodePath.join(copy, name), { recursive: true })
NodeFs.symlinkSync(NodePath.join(core, "node_modules"), NodePath.join(copy, "node_modules"), "junction")
const second = (await import(
  NodeUrl.pathToFileURL(`${copy}/src/StateMachine.ts`).href
)) as typeof StateMachine

const definition = {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (total: number) => ({ state: total + 1 }) } }
}
class Own extends StateMachine.Service<Own>()("Counter", definition) {}
class Foreign extends second.Service<Foreign>()("Counter", definition) {}
class Sharded extends Groups.Service<Sharded>()("Sharded", { machine: Foreign, count: 2 }) {}

const node = { nodeId: "n1", members: { n1: "127.0.0.1:0" } }
const endpoints = ["127.0.0.1:1"]
const refusal = /Counter: .* second copy of @effect-raft\/core\. Install the same version/

const refuses = <A, E>(entry: string, start: Effect.Effect<A, E, Scope.Scope>) =>
  it.effect(`${entry} refuses a machine from another copy of the core, and says what to install`, () =>
    Effect.gen(function* () {
      expect(
        yield* Effect.matchCause(start, { onFailure: Cause.pretty, onSuccess: () => "started" })
      ).toMatch(refusal)
    })
  )

refuses(
  "a node",
  Layer.build(
    Layer.provide(StateMachine.layer(Foreign, node), [RaftTransport.layerMemory, RaftStorage.layerMemory])
  )
)
refuses("a node in memory", Layer.build(StateMachine.layerMemory([Foreign])))
refuses("a node with files", Layer.build(NodeRaft.layer(Foreign, { ...node, directory: `${copy}/data` })))
refuses("a client of one machine", Layer.build(NodeRaft.layerClient(Foreign, { endpoints })))
refuses("a client of a list", Layer.build(NodeRaft.layerClient([Foreign], { endpoints })))
refuses("a client of groups", Layer.build(NodeRaft.layerClient(Sharded, { endpoints: () => endpoints })))
refuses(
  "a web API",
  MachineWeb.layer("counter", { commands: { Add: {} } }, Foreign, {
    caller: () => Effect.die("no request is sent")
  }).pipe(Layer.provide([Foreign.layerMemory, HttpRouter.layer, HttpServer.layerServices]), Layer.build)
)
refuses("a test cluster", RaftTest.make(Foreign, { startWith: Own }))
refuses(
  "a deployment to a test cluster",
  Effect.flatMap(RaftTest.make(Own), (cluster) => cluster.deploy("n1", Foreign))
)
refuses(
  "a simulation",
  RaftTest.simulate(Foreign, RaftTest.workload(Foreign, { next: () => ({ _tag: "Add" }) }), { runs: 1 })
)

it("a version whose previous version comes from another copy of the core cannot be defined", () => {
  expect(() => StateMachine.Service<Own>()("Counter", { previous: Foreign })).toThrow(refusal)
})
