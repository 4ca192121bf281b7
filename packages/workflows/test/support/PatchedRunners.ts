/**
 * A program that starts each kind of runner on a patched Effect, and prints for each a line with "started" or
 * its error. Its arguments are the path of one of Effect's modules, a text in that module, its replacement,
 * and a free port.
 */
import { registerHooks } from "node:module"

const [file, text, replacement, port] = process.argv.slice(2) as [string, string, string, string]

registerHooks({
  load: (url, context, next) => {
    const loaded = next(url, context)
    if (!url.endsWith(`/effect/dist/${file}`)) return loaded
    const source = Buffer.from(loaded.source as string).toString()
    if (!source.includes(text)) throw new Error(`${file} no longer contains ${text}`)
    return { ...loaded, source: source.replace(text, () => replacement) }
  }
})

// These must be loaded after the hook is registered.
const { Cause, Effect, Exit, Layer, Logger } = await import("effect")
const { RunnerHealth, Runners, Sharding, ShardingConfig } = await import("effect/cluster")
const { ClusterMachine, RaftClusterStorage, RaftRunner } = await import("../../src/index.ts")

const ownSharding = Layer.provide(Sharding.layer, Runners.layerNoop).pipe(
  Layer.provide([RunnerHealth.layerNoop, ShardingConfig.layerDefaults])
)

for (const runner of [
  RaftRunner.layer({ runner: `127.0.0.1:${port}` }),
  RaftRunner.layer({ runner: false }),
  RaftRunner.layerMemory,
  RaftClusterStorage.layer(ownSharding)
]) {
  const app = Layer.provide(runner, ClusterMachine.layerMemory).pipe(Layer.provide(Logger.layer([])))
  const exit = await Effect.runPromiseExit(Effect.provide(Effect.void, app))
  process.stdout.write(`${Exit.isSuccess(exit) ? "started" : String(Cause.squash(exit.cause))}\n`)
}
