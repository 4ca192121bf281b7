/**
 * `effect-raft workflows` with a node that has no runner: what the actions do is tested in
 * packages/workflows.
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
import * as Orders from "../../../../tests/support/fixtures/Orders.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

const command = (endpoint: string, line: string) =>
  Effect.map(
    InProcess.run(["workflows", ...line.split(" "), "-e", endpoint]),
    ({ code, errorLines, outputLines }) => [code, ...outputLines, ...errorLines].join(" ")
  )

describe("effect-raft workflows", () => {
  scenario("lists, shows and changes workflows, and says why it cannot", () =>
    Effect.gen(function* () {
      const [first, second] = yield* Serving.nodeSpecs(2)
      const clients = `127.0.0.1:${first!.clientsPort}`
      const members = { n1: `127.0.0.1:${second!.clientsPort}` }
      const node = NodeRaft.layer(ClusterMachine, {
        nodeId: "n1",
        members,
        clients,
        config: LongTimeouts.soleConfig,
        directory: yield* temporaryDirectory
      })
      yield* Orders.save(Context.get(yield* Layer.build(node), ClusterMachine))

      const expected: ReadonlyArray<readonly [string, RegExp]> = [
        ["list --state failed --newer-than 1h", /^0 ID .*\norder1001 +Order +failed .* Error: no tea$/],
        ["list --limit 1", /^0 ID .*\norder1002 +Order +running .*--cursor \d+$/],
        ["list --name Other --json", /^0 \{"workflows":\[\],"next":null\}$/],
        ["list --state stuck", /^2 .*--state/s],
        ["show order1001", /^0 id +order1001\n.*payload +\{"item":"tea"\}\nerror +Error: no tea$/s],
        ["show nothing", /^1 .*No workflow has the execution id "nothing"/],
        ["retry order1002", /^1 .*it is running, and only a failed workflow can be retried/],
        ["retry order1001 --json", /^0 \{"id":"order1001","action":"retry"\}$/],
        ["interrupt order1001", /^0 interrupting order1001$/],
        ["show order1001 --json", /"state":"running".*"isInterrupting":true/],
        ["delete order1001", /^1 .*Interrupt it first/],
        ["delete order1001 --force", /^0 deleted order1001$/]
      ]
      for (const [line, output] of expected)
        expect(yield* command(`raft://${clients}`, line), line).toMatch(output)
      expect(yield* command(`http://${clients}`, "list")).toMatch(/^2 .*such as raft:/s)
    })
  )

  scenario("names the state machine of a node that runs another one", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      const clients = `127.0.0.1:${place!.clientsPort}`
      yield* InProcess.serve(place!, ["--clients", clients])
      for (const line of ["list", "delete 7"])
        expect(yield* command(`raft://${clients}`, line)).toMatch(/^2 .*effect-raft\/Cluster/)
    })
  )
})
