/**
 * The _plan_ of a local cluster, as `effect-raft up` makes it: the names, ports and directories of its nodes.
 * All ports follow from one _base port_. Node i has the base port plus i for its peers, and plus 100 + i for
 * HTTP.
 *
 * `resolve` returns the plan that is saved in a directory, or else a new one. `keep` saves a plan as
 * `cluster.json`. `claim` does both, and checks in between that the ports are free. Files and ports are
 * real.
 */
import * as Net from "node:net"
import { join } from "node:path"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as ExitCode from "../../src/ExitCode.ts"
import * as ClusterPlan from "../../src/cluster/ClusterPlan.ts"
import * as Ports from "../../src/cluster/Ports.ts"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"

/** Chooses the base port of a new plan whose flags give none. */
const choose20000 = () => Effect.succeed(20_000)

/**
 * Browsers block the ports 6665 to 6669. With this base port, n1 and n2 get the HTTP ports 6663 and 6664, and
 * n3 gets 6665.
 */
const baseThatBlocksN3 = 6_562

/** Listens on a port, as another program might, until the Scope closes. */
const listenOn = (port: number) =>
  Effect.acquireRelease(
    Effect.callback<Net.Server>((resume) => {
      const server = Net.createServer().listen(port, "127.0.0.1", () => resume(Effect.succeed(server)))
    }),
    (server) =>
      Effect.callback<void>((resume) => {
        server.close(() => resume(Effect.void))
      })
  )

layer(NodeServices.layer, { excludeTestServices: true })("the plan of a local cluster", (it) => {
  it.effect("has three nodes by default, whose ports follow from the base port", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const plan = yield* ClusterPlan.resolve({ directory }, choose20000)
      expect(plan.nodes.map(({ id, peer, url }) => [id, peer.port, url])).toEqual([
        ["n1", 20_001, "http://127.0.0.1:20101"],
        ["n2", 20_002, "http://127.0.0.1:20102"],
        ["n3", 20_003, "http://127.0.0.1:20103"]
      ])
      expect(plan.dashboard.port).toBe(20_100)

      // `portsFrom` lists exactly the ports of the plan.
      const nodePorts = plan.nodes.flatMap(({ peer, http, clients, etcd }) => [
        peer.port,
        http.port,
        clients.port,
        etcd.port
      ])
      expect(ClusterPlan.portsFrom(20_000, 3)).toEqual([20_100, ...nodePorts])
    })
  )

  it.effect("is the same at the next start, although that has no flags and would choose other ports", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const first = yield* ClusterPlan.resolve({ directory, nodes: 5, clusterName: "mine" }, choose20000)
      yield* ClusterPlan.keep(first)
      const second = yield* ClusterPlan.resolve({ directory }, () => Effect.succeed(30_000))
      expect(second).toEqual(first)
    })
  )

  it.effect.each([
    ["--nodes", { nodes: 5 }],
    ["--base-port", { basePort: 21_000 }],
    ["--cluster-name", { clusterName: "other" }]
  ] as const)("refuses %s if its value contradicts the saved plan", ([flag, flags]) =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* ClusterPlan.keep(yield* ClusterPlan.resolve({ directory }, choose20000))
      const error = yield* Effect.flip(ClusterPlan.resolve({ directory, ...flags }, choose20000))
      expect(error.message).toContain(
        `${flag} ${Object.values(flags)[0]} contradicts ${join(directory, "cluster.json")}`
      )
      expect(error.exitCode).toBe(ExitCode.usage)
    })
  )

  it.effect(
    "is refused if browsers block one of its HTTP ports, and the error suggests another base port",
    () =>
      Effect.gen(function* () {
        const directory = yield* temporaryDirectory
        const error = yield* Effect.flip(
          ClusterPlan.resolve({ directory, basePort: baseThatBlocksN3 }, choose20000)
        )
        expect(error.message).toContain("--base-port 6562 gives node n3 the HTTP port 6665")
        // This is the next base port that puts the dashboard and all nodes above 6669.
        expect(error.message).toContain("--base-port 6570")
        expect(error.exitCode).toBe(ExitCode.usage)
      })
  )

  it.effect("is not checked for blocked ports once it is saved", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const flags = { directory, basePort: baseThatBlocksN3 }

      // Without --nodes, a new plan would have three nodes and be refused. The saved one has only two.
      const twoNodes = yield* ClusterPlan.resolve({ ...flags, nodes: 2 }, choose20000)
      yield* ClusterPlan.keep(twoNodes)
      expect(yield* ClusterPlan.resolve(flags, choose20000)).toEqual(twoNodes)

      // Even a saved plan that does have a blocked port is accepted.
      const fs = yield* FileSystem.FileSystem
      const saved = { clusterName: "effect-raft", basePort: baseThatBlocksN3, nodes: 3 }
      yield* fs.writeFileString(`${directory}/cluster.json`, JSON.stringify(saved))
      const threeNodes = yield* ClusterPlan.resolve(flags, choose20000)
      expect(threeNodes.nodes.map(({ http }) => http.port)).toEqual([6_663, 6_664, 6_665])
    })
  )

  it.effect("cannot grow by a node whose HTTP port browsers would block", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const plan = yield* ClusterPlan.resolve(
        { directory, basePort: baseThatBlocksN3, nodes: 2 },
        choose20000
      )
      const error = yield* Effect.flip(ClusterPlan.withAnother(plan))
      expect(error.message).toContain("Node n3 would get the HTTP port 6665")
    })
  )

  it.effect("is refused if its file is invalid, which is named in the error and left unchanged", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* temporaryDirectory
      yield* fs.writeFileString(`${directory}/cluster.json`, "{")
      const error = yield* Effect.flip(ClusterPlan.resolve({ directory }, choose20000))
      expect(error.message).toContain(`${join(directory, "cluster.json")} is not a cluster plan`)
      expect(yield* fs.readFileString(`${directory}/cluster.json`)).toBe("{")
    })
  )

  it.effect("is refused and not saved if any port is in use; the error names the port and the node", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* temporaryDirectory
      const base = yield* Ports.reserve((from) => ClusterPlan.portsFrom(from, 3))
      const plan = yield* ClusterPlan.resolve({ directory, basePort: base }, choose20000)
      yield* ClusterPlan.requireFreePorts(plan)

      /** Returns the error of `claim` while somebody else listens on this port. */
      const claimWhileBusy = (port: number) =>
        listenOn(port).pipe(
          Effect.andThen(Effect.flip(ClusterPlan.claim({ directory, basePort: base }, choose20000))),
          Effect.scoped
        )
      for (const port of ClusterPlan.portsFrom(base, 3))
        expect((yield* claimWhileBusy(port)).message).toContain(`Port ${port} (`)
      const httpPortOfN2 = base + 102
      expect((yield* claimWhileBusy(httpPortOfN2)).message).toContain("(HTTP, node n2) is in use")
      expect(yield* fs.readDirectory(directory)).toEqual([])
    })
  )
})
