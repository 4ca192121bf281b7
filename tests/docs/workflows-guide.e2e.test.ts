/**
 * Follows the guides "Run workflows", "Retry, stop or delete a workflow" and "Operate workflows". Their
 * program, examples/workflows/node.ts, runs as real processes with TLS. In it, a cron job starts a workflow
 * every ten seconds, and the workflow prints a report.
 *
 * `guide.next()` is a guide's next shell block, and `paste` runs it as a reader would (see Shell.ts). It is
 * all one test, because `Shell.page` requires one test to run all blocks of a page.
 */
import { ClusterMachine } from "@effect-raft/workflows"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { scenario } from "../support/Command.ts"
import * as OrderWorkflows from "../support/fixtures/OrderWorkflows.ts"
import * as Shell from "../support/Shell.ts"
import { blocksOf } from "../support/ShellBlocks.ts"

/**
 * Runs the two blocks that find a failed workflow and retry it. No workflow of the guide's program fails, so
 * they get a node of their own, in the test's process.
 */
const findAndRetry = Effect.fnUntraced(function* (nextBlock: () => string) {
  const { address, directory, paste } = yield* Shell.open()
  const members = { n1: address(1) }
  const node = NodeRaft.layer(ClusterMachine, {
    nodeId: "n1",
    members,
    // This stands for 127.0.0.1:7201, the endpoint in the blocks.
    clients: address(201),
    directory: join(directory, "data")
  })
  const cluster = Context.get(yield* Layer.build(node), ClusterMachine)
  // Stores the execution `order1001`, which has failed with the error "no tea".
  yield* OrderWorkflows.save(cluster)

  /** Runs the next block with that execution in place of the placeholder `ID`, and returns its output. */
  const pasteNext = () =>
    Effect.map(paste(nextBlock().replace(" ID ", " order1001 ")), ({ output }) => output)
  // `workflows list` and `workflows show`.
  expect(yield* pasteNext()).toMatch(/^order1001 +Order +failed [^]*^error +Error: no tea$/m)
  // `workflows retry`.
  expect(yield* pasteNext()).toContain("order1001")
}, Effect.scoped)

scenario(
  "a reader runs workflows on three nodes with TLS, retries a failed workflow, and replaces a dead node",
  () =>
    Effect.gen(function* () {
      const { directory, localize, paste } = yield* Shell.open(["examples/workflows/node.ts"])
      const guide = yield* Shell.page("docs/guides/workflows/run-workflows.md")

      // The TLS guide's first block creates a CA, and certificates for n1 to n3 and for the operator "me".
      // Use its function `issue` for one more, which the replacement node will need.
      const createCertificates = blocksOf("docs/guides/operate/tls.md")[0]!.code
      yield* paste(`${createCertificates}issue node n4 IP:10.0.0.4`)

      // The guide shows only the command for n1. Start all three, and wait until any of them prints a report.
      const startN1 = guide.next()
      const { started: nodes } = yield* paste(
        ["n1", "n2", "n3"].map((id) => startN1.replace("n1", id)).join("")
      )
      yield* Effect.raceAll(nodes.map(({ waitForOutput }) => waitForOutput(/report \d+: 42 sold/)))

      // A remote client with the operator's certificate can list the runners. `localize` turns an address of
      // the guide into the one that this test uses.
      const client = NodeRaft.layerClient(ClusterMachine, {
        endpoints: [1, 2, 3].map((n) => localize(`10.0.0.${n}:7201`)),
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

      const retryGuide = yield* Shell.page("docs/guides/workflows/retry-workflows.md")
      yield* findAndRetry(retryGuide.next)

      // Kill n1, and edit the program as "Operate workflows" says. Then start n4, and put it in n1's place.
      yield* Shell.kill([nodes[0]!])
      const file = join(directory, "node.ts")
      const joinOptions = localize('join: true, address: "10.0.0.4:7001",')
      writeFileSync(file, readFileSync(file, "utf8").replace(/members: .*/, joinOptions))
      const replaceN1 = `node node.ts n4 10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.4
npx effect-raft member replace n2=10.0.0.2:7001 n3=10.0.0.3:7001 n4=10.0.0.4:7001 --remove n1 \\
  --endpoint https://10.0.0.2:7101 --tls-cert me.crt --tls-key me.key --tls-ca ca.crt
`
      expect((yield* paste(replaceN1)).output).toContain("n2, n3, n4 are the voters")
    })
)
