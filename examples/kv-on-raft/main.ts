import { Raft, RaftStorage, RaftTransport } from "@effect-raft/core"
import { Console, Context, Effect, Layer } from "effect"
import { makeClerk } from "./Clerk.ts"
import { KvServer, layer } from "./KvServer.ts"

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }

const startServer = (nodeId: string) =>
  layer({ snapshotEveryEntries: 1000 }).pipe(
    Layer.provide(Raft.layer({ nodeId, members })),
    Layer.build,
    Effect.map(Context.get(KvServer))
  )

const program = Effect.gen(function* () {
  const servers = yield* Effect.forEach(Object.keys(members), startServer)
  const clerk = makeClerk("ann", servers)
  yield* clerk.put("greeting", "hello")
  yield* clerk.append("greeting", ", world")
  yield* Console.log(yield* clerk.get("greeting"))
})

await program.pipe(
  Effect.scoped,
  Effect.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]),
  Effect.runPromise
)
