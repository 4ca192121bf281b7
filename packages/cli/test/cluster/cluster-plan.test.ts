/** The plan of a local cluster: made once and stored in the directory; other flags are refused. */
import * as Net from "node:net"
import { join } from "node:path"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as ClusterPlan from "../../src/cluster/ClusterPlan.ts"
import * as Ports from "../../src/cluster/Ports.ts"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"

const from20000 = () => Effect.succeed(20_000)

layer(NodeServices.layer, { excludeTestServices: true })("the plan of a directory", (it) => {
  it.effect("has three nodes with ports from the base port by default", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const plan = yield* ClusterPlan.resolve({ directory }, from20000)
      expect(plan.nodes.map(({ id, peer, url }) => [id, peer.port, url])).toEqual([
        ["n1", 20_001, "http://127.0.0.1:20101"],
        ["n2", 20_002, "http://127.0.0.1:20102"],
        ["n3", 20_003, "http://127.0.0.1:20103"]
      ])
      expect(plan.dashboard.port).toBe(20_100)
      expect(ClusterPlan.portsFrom(20_000, 3)).toEqual([
        20_100,
        ...plan.nodes.flatMap(({ peer, http, clients, etcd }) => [
          peer.port,
          http.port,
          clients.port,
          etcd.port
        ])
      ])
    })
  )

  it.effect("is read from the directory at the next start", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const first = yield* ClusterPlan.resolve({ directory, nodes: 5, clusterName: "mine" }, from20000)
      yield* ClusterPlan.keep(first)
      const second = yield* ClusterPlan.resolve({ directory }, () => Effect.succeed(30_000))
      expect(second).toEqual(first)
    })
  )

  it.effect.each([
    ["--nodes", { nodes: 5 }],
    ["--base-port", { basePort: 21_000 }],
    ["--cluster-name", { clusterName: "other" }]
  ] as const)("refuses %s if its value contradicts the stored plan", ([flag, wish]) =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* ClusterPlan.keep(yield* ClusterPlan.resolve({ directory }, from20000))
      const error = yield* Effect.flip(ClusterPlan.resolve({ directory, ...wish }, from20000))
      expect(error.message).toContain(
        `${flag} ${Object.values(wish)[0]} contradicts ${join(directory, "cluster.json")}`
      )
      expect(error.exitCode).toBe(2)
    })
  )

  it.effect("has only HTTP ports that browsers connect to, unless the plan is stored already", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      // 6665 to 6669 are blocked.
      const error = yield* Effect.flip(ClusterPlan.resolve({ directory, basePort: 6_562 }, from20000))
      expect(error.message).toContain("--base-port 6562 gives node n3 the HTTP port 6665")
      expect(error.message).toContain("--base-port 6570")
      expect(error.exitCode).toBe(2)
      const fewer = yield* ClusterPlan.resolve({ directory, basePort: 6_562, nodes: 2 }, from20000)
      yield* ClusterPlan.keep(fewer)
      expect(yield* ClusterPlan.resolve({ directory, basePort: 6_562 }, from20000)).toEqual(fewer)
    })
  )

  it.effect("gets no further node if browsers would not connect to its HTTP port", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const plan = yield* ClusterPlan.resolve({ directory, basePort: 6_562, nodes: 2 }, from20000)
      const error = yield* Effect.flip(ClusterPlan.withAnother(plan))
      expect(error.message).toContain("Node n3 would get the HTTP port 6665")
    })
  )

  it.effect("is named in the error and left unchanged if it cannot be read", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* temporaryDirectory
      yield* fs.writeFileString(`${directory}/cluster.json`, "{")
      const error = yield* Effect.flip(ClusterPlan.resolve({ directory }, from20000))
      expect(error.message).toContain(`${join(directory, "cluster.json")} is not a cluster plan`)
      expect(yield* fs.readFileString(`${directory}/cluster.json`)).toBe("{")
    })
  )

  it.effect("is refused and not stored if any port is in use; the error names the port and the node", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* temporaryDirectory
      const base = yield* Ports.reserve((from) => ClusterPlan.portsFrom(from, 3))
      const plan = yield* ClusterPlan.resolve({ directory, basePort: base }, from20000)
      yield* ClusterPlan.requireFreePorts(plan)
      const claimWhileBusy = (port: number) =>
        listenOn(port).pipe(
          Effect.andThen(Effect.flip(ClusterPlan.claim({ directory, basePort: base }, from20000))),
          Effect.scoped
        )
      for (const port of ClusterPlan.portsFrom(base, 3))
        expect((yield* claimWhileBusy(port)).message).toContain(`Port ${port} (`)
      expect((yield* claimWhileBusy(base + 102)).message).toContain("(HTTP, node n2) is in use")
      expect(yield* fs.readDirectory(directory)).toEqual([])
    })
  )
})

const listenOn = (port: number) =>
  Effect.acquireRelease(
    Effect.callback<Net.Server>((resume) => {
      const server = Net.createServer().listen(port, "127.0.0.1", () => resume(Effect.succeed(server)))
    }),
    (server) => Effect.callback<void>((resume) => void server.close(() => resume(Effect.void)))
  )
