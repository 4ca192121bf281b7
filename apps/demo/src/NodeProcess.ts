/**
 * Runs one node as a process: `node NodeProcess.ts ID DIRECTORY ADDRESS_1 ADDRESS_2 ADDRESS_3`.
 * `TcpCluster.ts` starts it, and reads the node's status from its standard output, as lines of JSON.
 */
import { RaftNode } from "@effect-raft/core"
import { TcpClientServer } from "@effect-raft/transport-tcp"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Layer, Logger, References, Schema, Stream } from "effect"
import * as Node from "./Node.ts"
import { exitWithParent } from "./terminal/Process.ts"

const [id, directory, n1, n2, n3] = Schema.decodeUnknownSync(
  Schema.Tuple([Schema.Literals(Node.ids), Schema.String, Schema.String, Schema.String, Schema.String])
)(process.argv.slice(2))
const members = { n1, n2, n3 }

const node = Node.layer(id, members).pipe(
  Layer.provide(Node.tcpAndFiles(members[id], directory)),
  Layer.provideMerge(TcpClientServer.layer({ listen: "127.0.0.1:0" }))
)

const printStatuses = Effect.gen(function* () {
  // With port 0, the system chooses the client port, so the demo has to be told which one it is.
  const clientAddress = yield* TcpClientServer.ClientAddress
  const { statusChanges } = yield* RaftNode.RaftNode
  yield* Stream.runForEach(statusChanges, ({ role, term }) =>
    Console.log(JSON.stringify({ clientAddress, role, term }))
  )
})

exitWithParent()

printStatuses.pipe(
  Effect.provide(node),
  Effect.tapError((error) => Console.error(`${id}: ${error.message}`)),
  Effect.tapDefect(Effect.logError),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  // Standard output is reserved for the status lines.
  Effect.provideService(Logger.LogToStderr, true),
  NodeRuntime.runMain({ disableErrorReporting: true })
)
