/**
 * A server of the overload benchmark: one node of `Bank` and a web server, both with their default settings.
 * `Apis.ts` starts it as `node PROGRAM PORT OPTIONS`, where PORT is the web server's port and OPTIONS are the
 * node's options as JSON. It exits when its parent process is gone.
 */
import * as Caller from "@effect-raft/core/Caller"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as WebServer from "@effect-raft/web/WebServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as Layer from "effect/Layer"
import { Bank, contract, makeTransfer } from "./Bank.ts"
import * as Callers from "./Callers.ts"

const port = Number(process.argv[2])
const options = JSON.parse(process.argv[3] ?? "") as NodeRaft.Options

/** Serves `Bank` under `/bank`. There is no authentication: the header `user` names the caller. */
const Routes = MachineWeb.layer("bank", contract, Bank, {
  caller: ({ headers }) => Effect.succeed(Caller.web(headers["user"] ?? null))
})
const Web = Layer.provide(HttpRouter.serve(Routes, { disableLogger: true }), WebServer.layer({ port }))

/**
 * Answers the parent's IPC messages. The answer to "term" is this node's Raft term. Any other message is a
 * load, whose callers run in this process and call `Bank` directly; the answer is the list of their results.
 */
const answerParent = Effect.gen(function* () {
  const bank = yield* Bank
  const node = yield* RaftNode
  const runFork = Effect.runForkWith(yield* Effect.context())
  const call = (number: number) => Effect.mapError(bank.Transfer(makeTransfer(number)), Callers.toFailure)
  process.on("message", (message: "term" | Callers.Load) => {
    const answer: Effect.Effect<unknown> =
      message === "term"
        ? Effect.map(node.status, ({ term }) => term)
        : Caller.asServer(Callers.run(call, message))
    runFork(Effect.map(answer, (value) => process.send?.(value)))
  })
})

process.on("disconnect", () => process.exit(0))
NodeRuntime.runMain(
  NodeRaft.launch(
    Layer.provideMerge(Layer.merge(Web, Layer.effectDiscard(answerParent)), NodeRaft.layer(Bank, options))
  )
)
