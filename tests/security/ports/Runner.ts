/**
 * Lets a test find out whether a runner serves a caller. A _runner_ is a process that hosts entities of
 * Effect Cluster, and takes calls for them at a port of its own. The tests host the entity `Vault` on one,
 * and call it with `openVault`.
 */
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import { Effect, Layer, Schema } from "effect"
import { Entity } from "effect/cluster"
import { Rpc } from "effect/rpc"

/** An entity with a secret, which `Open` returns to anyone whose call reaches it. */
export const Vault = Entity.make("Vault", [Rpc.make("Open", { success: Schema.String })])

/**
 * A client that sends its calls to the runner at `port`. A client normally finds the runners in the
 * replicated `ClusterMachine`. This one knows only the port, as an attacker would, so it gets an in-memory
 * `ClusterMachine` of its own, and registers the runner there.
 */
const layerClient = (port: number, options: Omit<RaftRunner.Options, "runner">) => {
  const register = ClusterMachine.use((cluster) =>
    cluster.RegisterRunner({
      address: `127.0.0.1:${port}`,
      process: "runner",
      runner: JSON.stringify({ address: { host: "127.0.0.1", port }, groups: ["default"], weight: 1 }),
      isHealthy: true,
      // Nothing renews this registration, so it has to outlast the test.
      ttlMillis: 600_000
    })
  )
  return RaftRunner.layer({ runner: false, ...options }).pipe(
    Layer.provide(Layer.effectDiscard(register)),
    Layer.provide(ClusterMachine.layerMemory),
    Layer.fresh
  )
}

/**
 * Calls `Open` at the runner on `port`, and returns the secret. Effect Cluster retries until a runner
 * answers, so if the runner refuses the connection, this never ends.
 */
export const openVault = (port: number, tls: RaftRunner.Options["tls"]) =>
  Effect.provide(
    Effect.flatMap(Vault.client, (client) => client("ann").Open()),
    layerClient(port, { tls })
  )
