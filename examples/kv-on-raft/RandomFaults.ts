/** Three clerks use the service while the network and the nodes fail. The result says whether their history is linearizable. */
import type { Raft } from "@effect-raft/core/Raft"
import { Faults, Linearizability, RaftTest } from "@effect-raft/testing"
import { Effect, type Layer, Random } from "effect"
import { makeClerk } from "./Clerk.ts"
import { KvServer, type Server } from "./KvServer.ts"

type Cluster = RaftTest.ServiceCluster<KvServer>
type KvInput = Linearizability.KvInput
type KvOutput = Linearizability.KvOutput
type Recorder = Linearizability.Recorder<KvInput, KvOutput>

/** The server of a node, as a client reaches it: a call fails if the node is down, or is killed meanwhile. */
export const serverAt = (cluster: Cluster, nodeId: string): Server => ({
  get: (key) =>
    cluster.call(
      nodeId,
      KvServer.use((server) => server.get(key))
    ),
  write: (write) =>
    cluster.call(
      nodeId,
      KvServer.use((server) => server.write(write))
    )
})

/** Runs one random operation, and records it. Each written value is unique, so that the checker can tell the writes apart. */
export const recordOperation = Effect.fnUntraced(function* (
  recorder: Recorder,
  client: number,
  clerk: ReturnType<typeof makeClerk>,
  value: string
) {
  const key = yield* Random.choice(["a", "b"])
  const op = yield* Random.choice(["get", "get", "append", "append", "put"] as const)
  const call = op === "get" ? clerk.get(key) : Effect.as(clerk[op](key, value), null)
  const input = op === "get" ? { op, key } : { op, key, value }
  // A failed call may have taken effect, which the history records as "Unknown".
  yield* Effect.result(
    recorder.record(call, { client, input, output: (read) => read, didNotHappen: () => false })
  )
})

const runClient = Effect.fnUntraced(function* (cluster: Cluster, recorder: Recorder, client: number) {
  const servers = yield* Random.shuffle(cluster.nodeIds.map((nodeId) => serverAt(cluster, nodeId)))
  const clerk = makeClerk(`client ${client}`, servers)
  for (let count = 0; ; count++) {
    yield* recordOperation(recorder, client, clerk, `[${client}.${count}]`)
    yield* Effect.sleep(yield* Random.nextIntBetween(0, 100))
  }
})

/** Cuts off or kills one node for a while. Half of the time it is the leader. */
const injectFault = Effect.fnUntraced(function* (cluster: Cluster) {
  const leader = yield* cluster.awaitLeader({ within: "1 minute" })
  const victim = (yield* Random.nextBoolean) ? leader : yield* Random.choice(cluster.nodeIds)
  yield* (yield* Random.nextBoolean) ? cluster.isolate(victim) : cluster.kill(victim)
  yield* cluster.advance(yield* Random.nextIntBetween(200, 2000))
  yield* cluster.heal
  yield* cluster.start(victim)
  yield* cluster.advance(yield* Random.nextIntBetween(200, 1000))
})

export const runWithFaults = (service: Layer.Layer<KvServer, never, Raft>, seed: string) =>
  Effect.gen(function* () {
    // Without trailing entries, a node that has missed a snapshot's worth of the log gets the snapshot.
    const config = { snapshotTrailingEntries: 0 }
    const cluster = yield* RaftTest.makeService(service, { seed, config, network: Faults.unreliable })
    const recorder = yield* Linearizability.makeRecorder<KvInput, KvOutput>()
    const clients = [0, 1, 2].map((client) => runClient(cluster, recorder, client))
    // The clients run until the faults are over, unless a server dies with a defect.
    yield* Effect.raceAllFirst([Effect.replicateEffect(injectFault(cluster), 4), ...clients])
    // A service that answers nobody is linearizable too, so check that it still works.
    const servers = cluster.nodeIds.map((nodeId) => serverAt(cluster, nodeId))
    yield* cluster.drive(makeClerk("last", servers).put("last", "write"))

    const history = yield* recorder.operations
    return { history, trace: cluster.trace, verdict: Linearizability.check(Linearizability.KvModel, history) }
  }).pipe(Effect.scoped, Random.withSeed(seed))
