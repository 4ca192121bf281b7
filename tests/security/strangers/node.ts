/**
 * The shop of `effect-raft init` with its login, beside methods that a stranger can abuse: one has large
 * answers, and two throw. Arguments: the node's options as JSON, and the web port.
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

const [options, port] = process.argv.slice(2)

const text = { payload: { text: Schema.String }, success: Schema.String }
const notes = {
  commands: { Resize: { payload: { bytes: Schema.Int } }, Throw: text },
  queries: { Page: text, Broken: text }
}
const allow = () => true
const fail = (_: number, payload: { readonly text: string }): never => {
  throw new Error(payload.text)
}

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.Int,
  initial: 0,
  ...StateMachine.implement(
    notes,
    {
      Resize: { allow, apply: (_, { bytes }) => ({ state: bytes }) },
      Page: { allow, read: (bytes) => "x".repeat(bytes) },
      Throw: { allow, apply: fail },
      Broken: { allow, read: fail }
    },
    { state: Schema.Int }
  )
}) {}

const routes = Layer.mergeAll(
  MachineWeb.layer("shop", contract, Shop, { caller }),
  MachineWeb.layer("notes", notes, Notes, { caller }),
  Login
)
const Web = Layer.provide(
  HttpRouter.serve(routes, { disableLogger: true }),
  WebServer.layer({ port: Number(port) })
)
const node = NodeRaft.layer([Shop, Notes], JSON.parse(options!) as NodeRaft.Options)
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Web, node)))
