/**
 * A package manager can install `@effect-raft/core` twice in one project. `instanceof` then fails between the
 * two copies, and the first handler that throws would stop a node. So the functions that take a state machine
 * must refuse one that was defined with another copy, and tell the user what to install.
 *
 * The second copy is real: the core's sources are copied into a temporary directory, and imported from there.
 */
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

const coreDirectory = NodePath.resolve(import.meta.dirname, "../../packages/core")
const copyDirectory = NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-core-"))
afterAll(() => NodeFs.rmSync(copyDirectory, { recursive: true }))
for (const name of ["src", "package.json"])
  NodeFs.cpSync(NodePath.join(coreDirectory, name), NodePath.join(copyDirectory, name), { recursive: true })
NodeFs.symlinkSync(
  NodePath.join(coreDirectory, "node_modules"),
  NodePath.join(copyDirectory, "node_modules"),
  "junction"
)
const SecondStateMachine = (await import(
  NodeUrl.pathToFileURL(`${copyDirectory}/src/StateMachine.ts`).href
)) as typeof StateMachine

const definition = {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (total: number) => ({ state: total + 1 }) } }
}
/** A counter that is defined with the workspace's core, which all other imports of this file use. */
class Own extends StateMachine.Service<Own>()("Counter", definition) {}
/** The same counter, defined with the second copy. */
class Foreign extends SecondStateMachine.Service<Foreign>()("Counter", definition) {}
class ForeignGroups extends Groups.Service<ForeignGroups>()("Sharded", { machine: Foreign, count: 2 }) {}

const nodeOptions = { nodeId: "n1", members: { n1: "127.0.0.1:0" } }
/** Nothing listens here. A client must refuse the state machine without asking a node. */
const endpoints = ["127.0.0.1:1"]
const refusal = /Counter: .* second copy of @effect-raft\/core\. Install the same version/

/** Declares a test that `start` fails with the refusal. `subject` says what it would have started. */
const itRefuses = <A, E>(subject: string, start: Effect.Effect<A, E, Scope.Scope>) =>
  it.effect(
    `${subject} refuses a state machine from another copy of the core, and says what to install`,
    () =>
      Effect.gen(function* () {
        const outcome = yield* Effect.matchCause(start, {
          onFailure: Cause.pretty,
          onSuccess: () => "started"
        })
        expect(outcome).toMatch(refusal)
      })
  )

itRefuses(
  "a node",
  Layer.build(
    Layer.provide(StateMachine.layer(Foreign, nodeOptions), [
      RaftTransport.layerMemory,
      RaftStorage.layerMemory
    ])
  )
)
itRefuses("a node in memory", Layer.build(StateMachine.layerMemory([Foreign])))
itRefuses(
  "a node with files",
  Layer.build(NodeRaft.layer(Foreign, { ...nodeOptions, directory: `${copyDirectory}/data` }))
)
itRefuses("a client of one state machine", Layer.build(NodeRaft.layerClient(Foreign, { endpoints })))
itRefuses("a client of a list of state machines", Layer.build(NodeRaft.layerClient([Foreign], { endpoints })))
itRefuses(
  "a client of several Raft groups",
  Layer.build(NodeRaft.layerClient(ForeignGroups, { endpoints: () => endpoints }))
)
itRefuses(
  "a web API",
  MachineWeb.layer("counter", { commands: { Add: {} } }, Foreign, {
    caller: () => Effect.die("no request is sent")
  }).pipe(Layer.provide([Foreign.layerMemory, HttpRouter.layer, HttpServer.layerServices]), Layer.build)
)
itRefuses("a test cluster", RaftTest.make(Foreign, { startWith: Own }))
itRefuses(
  "a deployment to a test cluster",
  Effect.flatMap(RaftTest.make(Own), (cluster) => cluster.deploy("n1", Foreign))
)
itRefuses(
  "a simulation",
  RaftTest.simulate(Foreign, RaftTest.workload(Foreign, { next: () => ({ _tag: "Add" }) }), { runs: 1 })
)

it("defining a state machine throws if its `previous` version comes from another copy of the core", () => {
  expect(() => StateMachine.Service<Own>()("Counter", { previous: Foreign })).toThrow(refusal)
})
