/** An entity, and a process that calls it at a runner of which it knows only the port. */
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import { Effect, Layer, Schema } from "effect"
import { Entity } from "effect/cluster"
import { Rpc } from "effect/rpc"

export const Vault = Entity.make("Vault", [Rpc.make("Open", { success: Schema.String })])

const layerClient = (port: number, options: Omit<RaftRunner.Options, "runner">) => {
  const register = ClusterMachine.use((cluster) =>
    cluster.RegisterRunner({
      address: `127.0.0.1:${port}`,
      process: "runner",
      runner: JSON.stringify({ address: { host: "127.0.0.1", port }, groups: ["default"], weight: 1 }),
      isHealthy: true,
      ttlMillis: 600_000
    })
  )
  return RaftRunner.layer({ runner: false, ...options }).pipe(
    Layer.provide(Layer.effectDiscard(register)),
    Layer.provide(ClusterMachine.layerMemory),
    Layer.fresh
  )
}

/** Effect retries until a runner answers, so a refused call never ends. */
export const openVault = (port: number, tls: RaftRunner.Options["tls"]) =>
  Effect.provide(
    Effect.flatMap(Vault.client, (client) => client("ann").Open()),
    layerClient(port, { tls })
  )
