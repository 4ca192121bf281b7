/**
 * Tests which certificates a _runner_ accepts. A runner is a process that hosts the entities of Effect's
 * cluster, and takes calls for them at a port of its own. Both ends of a connection need at least the role
 * `writer`, except that a runner without a role, which needs `insecure`, accepts a caller without one.
 *
 * The runner, its callers and TLS are real, and the cluster's state machine runs in memory.
 * `false-servers.process.test.ts` tests the other direction: which runners a caller trusts.
 */
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import { holdConnection } from "@effect-raft/workflows/internal/runner/DeadRunners"
import { makeDial } from "@effect-raft/workflows/internal/runner/RunnerSockets"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Latch, Layer, Logger, Scope } from "effect"
import { captureLog, awaitLogLine } from "../../packages/transport-tcp/test/support/Peers.ts"
import { temporaryDirectory } from "../support/Command.ts"
import { openVault, Vault } from "./ports/Runner.ts"

const authority = new Authority()

/** Issues a certificate. "none" is not the name of a role, so it yields a certificate without one. */
const issue = (role: string) =>
  Effect.map(temporaryDirectory, (directory) => authority.issue(directory, { name: "app", role }))

/**
 * Starts a runner whose certificate has this role. It hosts the entity `Vault`, which answers "gold" to
 * `openVault`. `lines` is a queue of the lines that it logs.
 */
const startRunner = Effect.fnUntraced(function* (role: string) {
  const port = yield* Ports.reserve((base) => [base])
  const { layer, lines } = yield* captureLog
  yield* Vault.toLayer({ Open: () => Effect.succeed("gold") }).pipe(
    Layer.provide(
      RaftRunner.layer({ runner: `127.0.0.1:${port}`, tls: yield* issue(role), insecure: role === "none" })
    ),
    Layer.provide(ClusterMachine.layerMemory),
    Layer.provide(layer),
    Layer.build
  )
  return { lines, port }
})

it.live.each([
  { runnerRole: "node", callerRole: "writer" },
  { runnerRole: "writer", callerRole: "node" },
  { runnerRole: "none", callerRole: "none" }
])(
  "a runner with the role $runnerRole answers a caller with the role $callerRole",
  ({ callerRole, runnerRole }) =>
    Effect.gen(function* () {
      const { port } = yield* startRunner(runnerRole)
      expect(yield* openVault(port, yield* issue(callerRole))).toBe("gold")
    })
)

it.live.each([
  { runnerRole: "node", callerRole: "reader" },
  { runnerRole: "node", callerRole: "none" },
  { runnerRole: "writer", callerRole: "none" },
  { runnerRole: "none", callerRole: "reader" }
])(
  "a runner with the role $runnerRole refuses a caller with the role $callerRole, and logs why",
  ({ callerRole, runnerRole }) =>
    Effect.gen(function* () {
      const { lines, port } = yield* startRunner(runnerRole)
      // An attacker skips the checks at its own end, so this caller takes every certificate for that of a
      // node.
      const call = Effect.provide(openVault(port, yield* issue(callerRole)), [
        CertificateRole.layer(() => "node"),
        Logger.layer([])
      ])
      // A refused call retries forever, so race it against the line in the runner's log.
      const refusal = awaitLogLine(lines, /The runner refused .* has (no role|the role reader)/)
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
    expect(yield* awaitLogLine(lines, /Cannot connect to the runner/)).toMatch(why)
  })
)

it.live("a runner does not start with a reader's certificate", () =>
  Effect.gen(function* () {
    const { message } = yield* Effect.flip(startRunner("reader"))
    expect(message).toBe("tls: its certificate has the role reader, but runners require at least writer")
  })
)

it.live("with TLS, the probe of fastFailover reports a stopping runner as broken, and then as refused", () =>
  Effect.gen(function* () {
    const runnerScope = yield* Scope.fork(yield* Effect.scope)
    const { port } = yield* Scope.provide(startRunner("node"), runnerScope)

    // To notice that a runner has died, the option `fastFailover` holds a connection to it. The probe
    // returns when that connection ends, or cannot be opened, and says which of the two has happened.
    const dial = yield* makeDial({ tls: yield* issue("writer") })
    const connected = yield* Latch.make(false)
    const probe = holdConnection((address) => Effect.tap(dial(address), connected.open))
    const runner = { address: `127.0.0.1:${port}`, process: "runner" }
    const holding = yield* Effect.forkScoped(probe(runner))
    yield* connected.await

    yield* Scope.close(runnerScope, Exit.void)
    expect(yield* Fiber.join(holding)).toBe("broken")
    expect(yield* probe(runner)).toBe("refused")
  })
)
