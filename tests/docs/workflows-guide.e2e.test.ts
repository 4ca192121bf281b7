/** The program and the shell blocks in the guides to Effect's cluster, and a client of its nodes. */
import { ClusterMachine } from "@effect-raft/workflows"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { scenario } from "../support/Command.ts"
import * as Orders from "../support/fixtures/Orders.ts"
import * as Shell from "../support/Shell.ts"
import { blocksOf } from "../support/ShellBlocks.ts"

/** No workflow of the guide's program fails, so these blocks get a node of their own. */
const findAndRetry = Effect.fnUntraced(function* (nextBlock: () => string) {
  const { address, directory, paste } = yield* Shell.open()
  const members = { n1: address(1) }
  const node = NodeRaft.layer(ClusterMachine, {
    nodeId: "n1",
    members,
    clients: address(201),
    directory: join(directory, "data")
  })
  yield* Orders.save(Context.get(yield* Layer.build(node), ClusterMachine))
  const pasteNext = () =>
    Effect.map(paste(nextBlock().replace(" ID ", " order1001 ")), ({ output }) => output)
  expect(yield* pasteNext()).toMatch(/^order1001 +Order +failed [^]*^error +Error: no tea$/m)
  expect(yield* pasteNext()).toContain("order1001")
}, Effect.scoped)

scenario(
  "three processes with certificates run the entity, the workflow and the cron job, serve a client, and one is replaced; a failed workflow is retried",
  () =>
    Effect.gen(function* () {
      const { directory, localized, paste } = yield* Shell.open(["examples/workflows/node.ts"])
      const guide = yield* Shell.page("docs/guides/workflows/run-workflows.md")
      yield* paste(`${blocksOf("docs/guides/operate/tls.md")[0]!.code}issue node n4 IP:10.0.0.4`)
      const first = guide.next()
      const { started } = yield* paste(["n1", "n2", "n3"].map((id) => first.replace("n1", id)).join(""))
      yield* Effect.raceAll(started.map(({ waitForOutput }) => waitForOutput(/to ann: report \d+: 42 sold/)))

      const client = NodeRaft.layerClient(ClusterMachine, {
        endpoints: [1, 2, 3].map((n) => localized(`10.0.0.${n}:7201`)),
        tls: {
          certFile: join(directory, "me.crt"),
          keyFile: join(directory, "me.key"),
          caFile: join(directory, "ca.crt")
        }
      })
      const runners = yield* Effect.provide(
        ClusterMachine.use((cluster) => cluster.Runners()),
        client
      )
      expect(runners.length).toBeGreaterThan(0)

      const operating = yield* Shell.page("docs/guides/workflows/operate-workflows.md")
      yield* findAndRetry(operating.next)

      yield* Shell.kill(started.slice(0, 1))
      const file = join(directory, "node.ts")
      const joining = localized('join: true, address: "10.0.0.4:7001",')
      writeFileSync(file, readFileSync(file, "utf8").replace(/members: .*/, joining))
      expect((yield* paste(operating.next())).output).toContain("n2, n3, n4 are the voters")
    })
)
