/** Which certificates a runner accepts. `false-servers.process.test.ts` has the other direction. */
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import { holdConnection } from "@effect-raft/workflows/internal/runner/DeadRunners"
import { makeDial } from "@effect-raft/workflows/internal/runner/RunnerSockets"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Latch, Layer, Logger, Scope } from "effect"
import { captureLog, logged } from "../../packages/transport-tcp/test/support/Peers.ts"
import { temporaryDirectory } from "../support/Command.ts"
import { openVault, Vault } from "./ports/Runner.ts"

const authority = new Authority()

/** "none" is an organizational unit that is not a role. */
const issue = (role: string) =>
  Effect.map(temporaryDirectory, (directory) => authority.issue(directory, { name: "app", role }))

const startRunner = Effect.fnUntraced(function* (role: string) {
  const port = yield* Ports.reserve((base) => [base])
  const { layer, lines } = yield* captureLog
  yield* Vault.toLayer({ Open: () => Effect.succeed("gold") }).pipe(
    Layer.provide(RaftRunner.layer({ runner: `127.0.0.1:${port}`, tls: yield* issue(role) })),
    Layer.provide(ClusterMachine.layerMemory),
    Layer.provide(layer),
    Layer.build
  )
  return { lines, port }
})

it.live.each([
  { own: "node", role: "writer" },
  { own: "writer", role: "node" },
  { own: "none", role: "none" }
])("a runner with the role $own answers a caller with the role $role", ({ own, role }) =>
  Effect.gen(function* () {
    const { port } = yield* startRunner(own)
    expect(yield* openVault(port, yield* issue(role))).toBe("gold")
  })
)

it.live.each([
  { own: "node", role: "reader" },
  { own: "node", role: "none" },
  { own: "writer", role: "none" },
  { own: "none", role: "reader" }
])("a runner with the role $own refuses a caller with the role $role, and logs why", ({ own, role }) =>
  Effect.gen(function* () {
    const { lines, port } = yield* startRunner(own)
    // An attacker skips the checks at its own end.
    const call = Effect.provide(openVault(port, yield* issue(role)), [
      CertificateRole.layer(() => "node"),
      Logger.layer([])
    ])
    const refusal = logged(lines, /The runner refused .* has (no role|the role reader)/)
    expect(yield* Effect.raceFirst(call, Effect.as(refusal, "refused"))).toBe("refused")
  })
)

it.live.each([
  { has: "no certificate", tls: Effect.undefined, why: /it requires TLS/ },
  { has: "a certificate without a role", tls: issue("none"), why: /it refuses this process's certificate/ }
])("a caller that is refused because it has $has logs why", ({ tls, why }) =>
  Effect.gen(function* () {
    const { port } = yield* startRunner("node")
    const { layer, lines } = yield* captureLog
    yield* Effect.forkScoped(Effect.provide(openVault(port, yield* tls), layer))
    expect(yield* logged(lines, /Cannot connect to the runner/)).toMatch(why)
  })
)

it.live("a runner does not start with a reader's certificate", () =>
  Effect.gen(function* () {
    const { message } = yield* Effect.flip(startRunner("reader"))
    expect(message).toBe("tls: its certificate has the role reader, but runners require at least writer")
  })
)

it.live("with TLS, fastFailover sees a runner's connection break, and then its port refuse", () =>
  Effect.gen(function* () {
    const running = yield* Scope.fork(yield* Effect.scope)
    const { port } = yield* Scope.provide(startRunner("node"), running)
    const dial = yield* makeDial({ tls: yield* issue("writer") })
    const connected = yield* Latch.make(false)
    const probe = holdConnection((address) => Effect.tap(dial(address), connected.open))
    const runner = { address: `127.0.0.1:${port}`, process: "runner" }
    const holding = yield* Effect.forkScoped(probe(runner))
    yield* connected.await
    yield* Scope.close(running, Exit.void)
    expect([yield* Fiber.join(holding), yield* probe(runner)]).toEqual(["broken", "refused"])
  })
)
