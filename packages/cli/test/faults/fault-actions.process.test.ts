/**
 * Tests the button of the dashboard of `effect-raft up` that adds a node. The dashboard calls the action of
 * each button a _fault_, so pressing this one is `cause({ _tag: "Add" })`. It starts the new node, waits
 * until that is ready, and asks the existing nodes over HTTP to make it a member.
 *
 * The ports are real, but the nodes are fakes without a process.
 */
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

/** A fake node that does nothing when it is started, and fails when it is asked whether it is ready. */
const makeUnreadyNode = Effect.fnUntraced(function* (plan: ClusterPlan.NodePlan) {
  return {
    plan,
    processState: yield* SubscriptionRef.make<ProcessState>({ _tag: "NotStarted" }),
    cut: yield* SubscriptionRef.make<ReadonlyArray<string>>([]),
    start: Effect.void,
    ready: Effect.fail(fail(`${plan.id} is not ready`)),
    ended: Effect.never,
    kill: () => Effect.void,
    restartJoining: Effect.void,
    pause: Effect.void,
    resume: Effect.void,
    isPaused: () => false
  } satisfies Member
})

/** A fake node that is ready at once. */
const makeReadyNode = (plan: ClusterPlan.NodePlan) =>
  Effect.map(makeUnreadyNode(plan), (node) => ({ ...node, ready: Effect.void }))

/**
 * Plans the directory and the ports of a cluster with only n1. The ports that n2 will get are reserved too.
 */
const planOneNode = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const basePort = yield* Ports.reserve((from) => ClusterPlan.portsFrom(from, 2))
  return yield* ClusterPlan.resolve({ directory, nodes: 1 }, () => Effect.succeed(basePort))
})

/** Listens on the port until the Scope closes. The default server only occupies it. */
const listen = (port: number, server = net.createServer()) =>
  Effect.acquireRelease(
    Effect.callback<net.Server>((resume) => {
      server.listen(port, "127.0.0.1", () => resume(Effect.succeed(server)))
    }),
    () => Effect.sync(() => server.close())
  )

layer(NodeServices.layer, { excludeTestServices: true })("the button that adds a node", (it) => {
  it.effect("tries the same node again after a failure, even if that node still holds its port", () =>
    Effect.gen(function* () {
      const plan = yield* planOneNode
      const addedNodes: Array<Member> = []
      const { cause } = FaultActions.make({
        plan,
        members: addedNodes,
        add: (_largerPlan, nodePlan) =>
          Effect.tap(makeUnreadyNode(nodePlan), (node) => Effect.sync(() => addedNodes.push(node)))
      })

      const firstError = yield* Effect.flip(cause({ _tag: "Add" }))
      expect(firstError.message).toBe("n2 is not ready")

      // Occupy n2's port, as its process would. The second attempt must get as far as the first, and not
      // complain that the port is in use.
      yield* listen(addedNodes[0]!.plan.peer.port)
      const secondError = yield* Effect.flip(cause({ _tag: "Add" }))
      expect(secondError.message).toBe("n2 is not ready")
      expect(addedNodes).toHaveLength(1)
    })
  )

  it.effect("passes the Authorization header of the dashboard's page on to the cluster", () =>
    Effect.gen(function* () {
      const plan = yield* planOneNode
      // This server stands in for n1's HTTP API, and records the header of the first request.
      const receivedHeader = yield* Deferred.make<string | undefined>()
      const serverOfN1 = http.createServer(({ headers }, response) => {
        Deferred.doneUnsafe(receivedHeader, Effect.succeed(headers.authorization))
        response.writeHead(503).end()
      })
      yield* listen(Number(new URL(plan.nodes[0]!.url).port), serverOfN1)
      const { cause } = FaultActions.make({
        plan,
        members: [],
        add: (_largerPlan, nodePlan) => makeReadyNode(nodePlan)
      })

      // The addition cannot succeed, because the server only answers 503, so the test doesn't wait for it.
      yield* Effect.forkChild(cause({ _tag: "Add" }, "Bearer token"))
      expect(yield* Deferred.await(receivedHeader)).toBe("Bearer token")
    })
  )
})
