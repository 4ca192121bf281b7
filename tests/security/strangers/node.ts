/**
 * The program that `strangers.e2e.test.ts` starts as a node, and that `attack.ts` attacks. Its web port
 * serves the example shop, which `effect-raft init` generates, with its login. It also serves the state
 * machine `Notes`, whose methods are easy to abuse.
 *
 * Usage: `node node.ts <the node's options as JSON> <web port>`
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as WebServer from "@effect-raft/web/WebServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as HttpRouter from "effect/http/HttpRouter"
import { contract } from "../../../examples/shop/src/contract.ts"
import { caller, Login } from "../../../examples/shop/src/Login.ts"
import { Shop } from "../../../examples/shop/src/Shop.ts"

const [optionsJson, webPort] = process.argv.slice(2)

const textMethod = { payload: { text: Schema.String }, success: Schema.String }
const notesContract = {
  commands: { Resize: { payload: { bytes: Schema.Int } }, Throw: textMethod },
  queries: { Page: textMethod, Broken: textMethod }
}
const allow = () => true
const throwText = (_state: number, payload: { readonly text: string }): never => {
  throw new Error(payload.text)
}

/**
 * The state is a size in bytes. `Resize` sets it, and `Page` answers with a text of that size, whatever its
 * payload is. `Throw` and `Broken` throw an error whose message the caller chooses.
 */
class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.Int,
  initial: 0,
  ...StateMachine.implement(
    notesContract,
    {
      Resize: { allow, apply: (_, { bytes }) => ({ state: bytes }) },
      Page: { allow, read: (bytes) => "x".repeat(bytes) },
      Throw: { allow, apply: throwText },
      Broken: { allow, read: throwText }
    },
    { state: Schema.Int }
  )
}) {}

const routes = Layer.mergeAll(
  MachineWeb.layer("shop", contract, Shop, { caller }),
  MachineWeb.layer("notes", notesContract, Notes, { caller }),
  Login
)
const Web = Layer.provide(
  HttpRouter.serve(routes, { disableLogger: true }),
  WebServer.layer({ port: Number(webPort) })
)
const node = NodeRaft.layer([Shop, Notes], JSON.parse(optionsJson!) as NodeRaft.Options)
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Web, node)))
