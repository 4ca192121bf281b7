/** The service under random faults: what its clients do, and how their answers are checked. */
import { Linearizability, RaftTest } from "@effect-raft/testing"
import { Effect, Random } from "effect"
import { makeClerk } from "./Clerk.ts"
import { KvServer, layer } from "./KvServer.ts"

type Input = Linearizability.KvInput

/** Carries out one request from the checker's model. */
export const send = (clerk: ReturnType<typeof makeClerk>) => (input: Input) => {
  if (input.op === "get") return clerk.get(input.key)
  if (input.op === "put" || input.op === "append")
    return Effect.as(clerk[input.op](input.key, input.value), null)
  return Effect.die(`the service has no ${input.op}`)
}

export const workload: RaftTest.ServiceWorkload<Linearizability.KvState, Input, Linearizability.KvOutput> = {
  model: Linearizability.KvModel,

  // Each written value is unique, so that the checker can tell the writes apart.
  next: ({ client, count, rng }) => {
    const op = rng.oneOf(["get", "get", "append", "append", "put"] as const)
    const key = rng.oneOf(["a", "b"])
    return op === "get" ? { op, key } : { op, key, value: `[${client}.${count}]` }
  },

  makeClerk: Effect.fnUntraced(function* ({ addresses, client }) {
    const network = yield* RaftTest.Network
    const shuffled = yield* Random.shuffle(addresses)
    const servers = shuffled.map((address) => network.connect(KvServer, address))
    return send(makeClerk(`client ${client}`, servers))
  })
}

export const simulate = (seeds: { readonly seed?: number; readonly runs: number }) =>
  RaftTest.simulateService(layer({ snapshotEveryEntries: 10 }), workload, {
    ...seeds,
    failure: KvServer.use((server) => server.failure),
    compareSnapshots: true
  })
