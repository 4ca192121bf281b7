/**
 * Tests the output and the exit codes of `effect-raft workflows`. The CLI and a real node run in the test's
 * process. The node has `ClusterMachine`, the state machine that stores workflows, but no runner that would
 * execute them. What a retry or an interruption does to a running workflow is tested in packages/workflows.
 */
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { describe, expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as OrderWorkflows from "../../../../tests/support/fixtures/OrderWorkflows.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/**
 * Runs `effect-raft workflows` with the space-separated `args`. Returns one string: the exit code, a space,
 * and all that was printed. The code is 0 for success, 1 if the request has failed, and 2 for wrong usage.
 */
const runWorkflows = (endpoint: string, args: string) =>
  Effect.map(
    InProcess.run(["workflows", ...args.split(" "), "-e", endpoint]),
    ({ code, errorLines, outputLines }) => [code, ...outputLines, ...errorLines].join(" ")
  )

/** Starts a node with the workflows that `save` stores. Returns its address for `raft://` clients. */
const startNode = Effect.fnUntraced(function* (save: typeof OrderWorkflows.save) {
  // The specs only supply two free ports.
  const [first, second] = yield* Serving.nodeSpecs(2)
  const clients = `127.0.0.1:${first!.clientsPort}`
  const node = NodeRaft.layer(ClusterMachine, {
    nodeId: "n1",
    members: { n1: `127.0.0.1:${second!.clientsPort}` },
    clients,
    config: LongTimeouts.soleConfig,
    directory: yield* temporaryDirectory
  })
  yield* save(Context.get(yield* Layer.build(node), ClusterMachine))
  return clients
})

describe("effect-raft workflows", () => {
  scenario("lists, shows, retries, interrupts and deletes workflows, and explains each refusal", () =>
    Effect.gen(function* () {
      // `order1001` has failed with the error "no tea", and `order1002` is running.
      const address = yield* startNode(OrderWorkflows.save)

      // The steps run in this order, and later ones depend on the changes of earlier ones.
      const steps: ReadonlyArray<readonly [args: string, codeAndOutput: RegExp]> = [
        // A list is a table whose heading begins with "ID".
        ["list --state failed --newer-than 1h", /^0 ID .*\norder1001 +Order +failed .* Error: no tea$/],
        ["list --limit 1", /^0 ID .*\norder1002 +Order +running .*--cursor \d+$/],
        ["list --name Other --json", /^0 \{"workflows":\[\],"next":null\}$/],
        // There is no state "stuck".
        ["list --state stuck", /^2 .*--state/s],

        ["show order1001", /^0 id +order1001\n.*payload +\{"item":"tea"\}\nerror +Error: no tea$/s],
        ["show nothing", /^1 .*No workflow has the execution id "nothing"/],

        [
          "retry order1002",
          /^1 .*it is running, and only a failed workflow can be retried(?!.*--from-start)/
        ],
        ["retry order1001 --json", /^0 \{"id":"order1001","action":"retry"\}$/],

        // order1001 is now running again. It stays so, because no runner acts on the interruption.
        ["interrupt order1001", /^0 interrupting order1001 .*retried even beyond its last attempt/],
        ["show order1001 --json", /"state":"running".*"isInterrupting":true/],
        ["delete order1001", /^1 .*Interrupt it first/],
        ["delete order1001 --force", /^0 deleted order1001$/]
      ]
      for (const [args, codeAndOutput] of steps) {
        expect(yield* runWorkflows(`raft://${address}`, args), args).toMatch(codeAndOutput)
      }

      // An HTTP endpoint is refused, with a hint at the right kind.
      expect(yield* runWorkflows(`http://${address}`, "list")).toMatch(/^2 .*such as raft:/s)
    })
  )

  scenario("aligns the lines of an error, and warns of --from-start when it refuses a plain retry", () =>
    Effect.gen(function* () {
      const endpoint = `raft://${yield* startNode(OrderWorkflows.saveCompensated)}`
      expect(yield* runWorkflows(endpoint, "show order1003")).toMatch(
        /\nerror {4}Error: no tea\n {9}and no milk$/
      )
      expect(yield* runWorkflows(endpoint, "retry order1003")).toMatch(
        /^1 .*Retry it from the start.*the same idempotency keys/
      )
    })
  )

  scenario("names the state machine that it needs if the node runs only the key-value store", () =>
    Effect.gen(function* () {
      const spec = (yield* Serving.nodeSpecs(1))[0]!
      const address = `127.0.0.1:${spec.clientsPort}`
      yield* InProcess.serve(spec, ["--clients", address])
      // One subcommand reads, and one writes. "effect-raft/Cluster" is the name of `ClusterMachine`.
      for (const args of ["list", "delete 7"]) {
        expect(yield* runWorkflows(`raft://${address}`, args)).toMatch(/^2 .*effect-raft\/Cluster/)
      }
    })
  )
})
