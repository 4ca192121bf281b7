import { createServer } from "node:http"
import { Context, Effect, ManagedRuntime } from "effect"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Counter } from "./Counter.ts"
import { node } from "./node.ts"

const runtime = ManagedRuntime.make(node)
// Start the node now. If that fails, exit explicitly: a process manager such as pm2 catches uncaught errors,
// and would keep the process running without a node.
const context = await runtime.context().catch((error: Error) => {
  console.error(error.message)
  process.exit(1)
})
const raft = Context.get(context, RaftNode)

const countVisit = Counter.use((counter) => counter.Increment({ by: 1 })).pipe(
  Effect.match({
    onSuccess: (total) => ({ status: 200, body: `visit ${total}` }),
    onFailure: (error) => ({ status: 503, body: error.message })
  })
)

const server = createServer((_request, response) => {
  runtime.runPromise(countVisit).then(
    ({ body, status }) => response.writeHead(status).end(body),
    (defect) => {
      console.error(defect)
      response.writeHead(500).end()
    }
  )
})
server.listen(Number(process.env["PORT"] ?? 3000), "127.0.0.1", () => console.log("listening"))

// At shutdown, finish the open requests, and then stop the node.
const stop = () => server.close(() => void runtime.dispose())
process.once("SIGTERM", stop).once("SIGINT", stop)

// A node that fails logs the reason and stays stopped. Exit, so that the process manager restarts it.
Effect.runFork(Effect.tapError(raft.failure, () => Effect.sync(() => process.exit(1))))
