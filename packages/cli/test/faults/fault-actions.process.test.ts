/** Buttons of the dashboard of `effect-raft up`, with nodes that only the test knows. */
import * as http from "node:http"
import * as net from "node:net"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, layer } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { fail } from "../../src/ExitCode.ts"
import type { ProcessState, Member } from "../../src/cluster/Cluster.ts"
import * as ClusterPlan from "../../src/cluster/ClusterPlan.ts"
import * as Ports from "../../src/cluster/Ports.ts"
import * as FaultActions from "../../src/faults/FaultActions.ts"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"

/** A node that never gets ready. */
const failing = Effect.fnUntraced(function* (plan: ClusterPlan.NodePlan) {
  return {
    plan,
    processState: yield* SubscriptionRef.make<ProcessState>({ _tag: "NotStarted" }),
    cut: yield* SubscriptionRef.make<ReadonlyArray<string>>([]),
    start: Effect.void,
    ready: Effect.fail(fail(`${plan.id} is not ready`)),
    ended: Effect.never,
    kill: () => Effect.void,
    pause: Effect.void,
    resume: Effect.void,
    isPaused: () => false
  } satisfies Member
})

const listen = (port: number, server = net.createServer()) =>
  Effect.acquireRelease(
    Effect.callback<net.Server>((resume) => {
      server.listen(port, "127.0.0.1", () => resume(Effect.succeed(server)))
    }),
    () => Effect.sync(() => server.close())
  )

layer(NodeServices.layer, { excludeTestServices: true })("the button that adds a node", (it) => {
  it.effect("can be pressed again after a failure, also if the new node runs and has its ports", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const base = yield* Ports.reserve((from) => ClusterPlan.portsFrom(from, 2))
      const plan = yield* ClusterPlan.resolve({ directory, nodes: 1 }, () => Effect.succeed(base))
      const members: Array<Member> = []
      const { cause } = FaultActions.make({
        plan,
        members,
        add: (_, node) => Effect.tap(failing(node), (member) => Effect.sync(() => members.push(member)))
      })
      expect((yield* Effect.flip(cause({ _tag: "Add" }))).message).toBe("n2 is not ready")
      yield* listen(members[0]!.plan.peer.port)
      expect((yield* Effect.flip(cause({ _tag: "Add" }))).message).toBe("n2 is not ready")
      expect(members).toHaveLength(1)
    })
  )

  it.effect("asks the cluster with the credentials of the page", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const base = yield* Ports.reserve((from) => ClusterPlan.portsFrom(from, 2))
      const plan = yield* ClusterPlan.resolve({ directory, nodes: 1 }, () => Effect.succeed(base))
      const received = yield* Deferred.make<string | undefined>()
      const node = http.createServer(({ headers }, response) => {
        Deferred.doneUnsafe(received, Effect.succeed(headers.authorization))
        response.writeHead(503).end()
      })
      yield* listen(Number(new URL(plan.nodes[0]!.url).port), node)
      const { cause } = FaultActions.make({
        plan,
        members: [],
        add: (_, added) => Effect.map(failing(added), (member) => ({ ...member, ready: Effect.void }))
      })
      yield* Effect.forkChild(cause({ _tag: "Add" }, "Bearer token"))
      expect(yield* Deferred.await(received)).toBe("Bearer token")
    })
  )
})
