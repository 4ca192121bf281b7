import { createServer } from "node:http"
import { Context, Effect, ManagedRuntime } from "effect"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Counter } from "./Counter.ts"
import { node } from "./node.ts"

const runtime = ManagedRuntime.make(node)
// Starts the node now. An uncaught error would not end the process under every process manager.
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

// Finishes the open requests, and then stops the node.
const stop = () => server.close(() => void runtime.dispose())
process.once("SIGTERM", stop).once("SIGINT", stop)

// A node that has failed stays stopped. It has logged why; the process exits, so that it can be restarted.
Effect.runFork(Effect.tapError(raft.failure, () => Effect.sync(() => process.exit(1))))
