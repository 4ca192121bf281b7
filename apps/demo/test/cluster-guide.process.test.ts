/** The program and the shell blocks in the guide to Effect's cluster, and a client of its nodes. */
import { ClusterMachine } from "@effect-raft/cluster"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { scenario } from "./Command.ts"
import * as Shell from "./Shell.ts"
import { blocksOf } from "./ShellBlocks.ts"

scenario(
  "three processes with certificates run the entity, the workflow and the cron job, serve a client, and one is replaced",
  () =>
    Effect.gen(function* () {
      const { directory, localized, paste } = yield* Shell.open(["cluster/node.ts"])
      const guide = yield* Shell.page("docs/guides/cluster.md")
      yield* paste(`${blocksOf("docs/guides/tls.md")[0]!.code}issue node n4 IP:10.0.0.4`)
      const first = guide.next()
      const { started } = yield* paste(["n1", "n2", "n3"].map((id) => first.replace("n1", id)).join(""))
      yield* Effect.raceAll(started.map(({ waitForOutput }) => waitForOutput(/to ann: report \d+: 42 sold/)))

      const client = NodeRaft.layerClient(ClusterMachine, {
        endpoints: [1, 2, 3].map((n) => localized(`10.0.0.${n}:7201`)),
        tls: {
          certificateFile: join(directory, "me.crt"),
          keyFile: join(directory, "me.key"),
          authorityFile: join(directory, "authority.crt")
        }
      })
      const runners = yield* Effect.provide(
        ClusterMachine.use((cluster) => cluster.Runners()),
        client
      )
      expect(runners.length).toBeGreaterThan(0)

      yield* Shell.kill(started.slice(0, 1))
      const file = join(directory, "node.ts")
      const joining = localized('join: true, address: "10.0.0.4:7001",')
      writeFileSync(file, readFileSync(file, "utf8").replace(/members: .*/, joining))
      expect((yield* paste(guide.next())).output).toContain("n2, n3, n4 are the voters")
    })
)
