import { Raft, RaftStorage, RaftTransport } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Context, Effect, Exit, Fiber, Layer, Scope } from "effect"
import { TestClock } from "effect/testing"
import { makeClerk } from "./Clerk.ts"
import { KvServer, layer } from "./KvServer.ts"

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }

/** Each node has its own Scope. Closing it with a defect stops the node like a crash. */
const startNode = Effect.fnUntraced(function* (nodeId: string) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const node = Layer.provideMerge(layer({ snapshotEveryEntries: 10 }), Raft.layer({ nodeId, members }))
  const services = yield* Layer.buildWithScope(node, scope)
  return {
    raft: Context.get(services, Raft.Raft),
    server: Context.get(services, KvServer),
    crash: Scope.close(scope, Exit.die("crash"))
  }
})

/** The clerk sleeps between attempts, so time must pass while it works. */
const inFiveSeconds = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.forkChild(effect, { startImmediately: true }).pipe(
    Effect.tap(TestClock.adjust("5 seconds")),
    Effect.flatMap(Fiber.join)
  )

it.effect("a value survives the crash of the leader", () =>
  Effect.gen(function* () {
    const nodes = yield* Effect.forEach(Object.keys(members), startNode)
    const servers = nodes.map((node) => node.server)
    const clerk = makeClerk("ann", servers)
    yield* inFiveSeconds(clerk.put("k", "v"))

    const statuses = yield* Effect.forEach(nodes, (node) => node.raft.status)
    const leader = nodes[statuses.findIndex((status) => status.role === "Leader")]
    assert.isDefined(leader)
    yield* leader.crash

    assert.strictEqual(yield* inFiveSeconds(clerk.get("k")), "v")
  }).pipe(Effect.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]))
)
