/** The shell blocks of the pages about the store, the dashboard, traces and workflows. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { ClusterMachine } from "@effect-raft/cluster/ClusterMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { scenario } from "./Command.ts"
import * as Orders from "./Orders.ts"
import * as Shell from "./Shell.ts"

scenario("a reader starts the store, and uses its keys and locks", () =>
  Effect.gen(function* () {
    const { directory, paste, untilReady } = yield* Shell.open()
    const readme = yield* Shell.page("apps/demo/README.md")
    yield* paste(readme.next())
    yield* Effect.forEach([1, 2, 3], untilReady)
    expect((yield* paste(readme.next())).output).toMatch(/^\{"revision":\d+\}hellohello$/)

    const script = "#!/bin/sh\necho token $EFFECT_RAFT_FENCING_TOKEN\n"
    NodeFs.writeFileSync(NodePath.join(directory, "deploy.sh"), script, { mode: 0o755 })
    const locks = yield* Shell.page("docs/guides/locks.md")
    expect((yield* paste(locks.next())).output).toMatch(/^token \d+$/m)
  })
)

scenario("a reader starts five nodes, follows the dashboard's events and kills a node", () =>
  Effect.gen(function* () {
    const { paste, untilReady } = yield* Shell.open()
    const guide = yield* Shell.page("docs/guides/dashboard.md")
    const up = (yield* paste(guide.next())).started[0]!
    yield* Effect.forEach([1, 2, 3, 4, 5], untilReady)
    const events = (yield* paste(guide.next())).started[0]!
    yield* events.waitForOutput(/^event: frame$/m)
    yield* up.waitForOutput(/^n2 .*SIGKILL/m)
  })
)

scenario("a reader finds a failed workflow and retries it", () =>
  Effect.gen(function* () {
    const { address, directory, paste } = yield* Shell.open()
    const members = { n1: address(1) }
    const node = NodeRaft.layer(ClusterMachine, {
      nodeId: "n1",
      members,
      clients: address(201),
      directory: NodePath.join(directory, "data")
    })
    yield* Orders.save(Context.get(yield* Layer.build(node), ClusterMachine))
    const guide = yield* Shell.page("docs/guides/workflows.md")
    const pasteNext = () =>
      Effect.map(paste(guide.next().replace(" ID ", " order1001 ")), ({ output }) => output)
    expect(yield* pasteNext()).toMatch(/^order1001 +Order +failed [^]*^error +Error: no tea$/m)
    expect(yield* pasteNext()).toContain("order1001")
  })
)
