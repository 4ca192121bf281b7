/**
 * Tests the dashboard while the members change: what an open page shows, and where its requests go. The nodes
 * run in this process. The page is served by a node, or by a _gateway_, as in `effect-raft up`.
 */
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { scenario } from "../support/Command.ts"
import * as DashboardClient from "../support/DashboardClient.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"
import * as Visitor from "./Visitor.ts"

/** Starts a cluster of n1, n2 and n3. `startN4` starts a further node, which waits to be added. */
const startCluster = Effect.gen(function* () {
  const specs = yield* Serving.nodeSpecs(4)
  // The flags end with one `--member ID=ADDRESS` for each node.
  const bootstrapMembers = specs.slice(0, 3).map((spec) => ({ ...spec, flags: spec.flags.slice(0, -2) }))
  const n4 = specs[3]!
  const startN4 = InProcess.serve({ ...n4, flags: n4.flags.slice(0, n4.flags.indexOf("--member")) }, [
    "--join"
  ])
  yield* Effect.forEach(bootstrapMembers, (spec) => InProcess.serve(spec), { concurrency: "unbounded" })
  yield* Effect.forEach(bootstrapMembers, ({ url }) => Http.awaitReady(url))
  return { bootstrapMembers, n4, startN4, urlOf: (id: string) => specs.find((spec) => spec.id === id)!.url }
})

/** Opens a page, which stays connected until the test ends. */
const openPage = Effect.fnUntraced(function* (url: string) {
  const visitor = yield* Visitor.make(url)
  const events = yield* visitor.openEvents
  /** How the page lists a node: "voter", "learner" or, if it is not a member, "none". */
  const membershipOf = (id: string) =>
    events.hello()?.members.find((member) => member.id === id)?.membership ?? "none"
  return {
    ...visitor,
    ...events,
    changeMembers: (change: object) => visitor.post("/leader/membership", change),
    awaitMembership: (id: string, wanted: string) =>
      events.until(() => (membershipOf(id) === wanted ? true : undefined)),
    awaitLeaderOtherThan: (oldLeader: string) =>
      events.until(({ nodes }) => nodes.find(({ id, role }) => id !== oldLeader && role === "Leader")?.id)
  }
})

/** Opens the page of a follower, which has to forward each change to the leader. */
const openFollowersPage = Effect.fnUntraced(function* (urlOf: (id: string) => string) {
  const leader = yield* (yield* DashboardClient.open(urlOf("n1"))).until(DashboardClient.leaderOf)
  return { leader, page: yield* openPage(urlOf(leader === "n1" ? "n2" : "n1")) }
})

const succeeded = { status: 200 }

scenario("a follower's page shows a node that is added, starts, is promoted, demoted and removed", () =>
  Effect.gen(function* () {
    const { n4, startN4, urlOf } = yield* startCluster
    const { leader, page } = yield* openFollowersPage(urlOf)

    // Add n4 before it runs. The page does not take it for working, and shows why it cannot be promoted.
    const address = `127.0.0.1:${n4.peerPort}`
    expect(yield* page.changeMembers({ _tag: "AddLearner", nodeId: "n4", address })).toMatchObject(succeeded)
    yield* page.awaitMembership("n4", "learner")
    expect(yield* page.until((frame) => DashboardClient.stateOf(frame, "n4"))).toBe("unknown")
    const refused = yield* page.changeMembers({ _tag: "Promote", nodeId: "n4" })
    expect(refused.status).toBe(409)
    expect(JSON.parse(refused.text)).toMatchObject({ reason: "LearnerLags", outcome: "none" })

    // Start n4. The page begins to get its reports, and links to its dashboard.
    yield* startN4
    yield* page.until((frame) => (DashboardClient.stateOf(frame, "n4") === "up" ? true : undefined))
    yield* page.until(() => page.hello()?.members.find(({ url }) => url === n4.url))
    yield* Http.awaitPromotable(urlOf(leader), "n4")

    // Use the other buttons of its menu. The page can save a key after each.
    const steps = [
      { _tag: "Promote", membership: "voter" },
      { _tag: "Demote", membership: "learner" },
      { _tag: "Remove", membership: "none" }
    ]
    for (const { _tag, membership } of steps) {
      expect(yield* page.changeMembers({ _tag, nodeId: "n4" })).toMatchObject(succeeded)
      yield* page.awaitMembership("n4", membership)
      expect(yield* page.save("last", _tag)).toMatchObject(succeeded)
    }

    // n4 still runs, but leaves the picture. The list of events keeps its time as a voter.
    yield* page.until((frame) => (DashboardClient.stateOf(frame, "n4") === undefined ? true : undefined))
    expect(page.notes()).toContainEqual(
      expect.objectContaining({ _tag: "Members", voters: ["n1", "n2", "n3", "n4"], learners: [] })
    )
  })
)

scenario(
  "after the leader is removed, a follower's page uses the next one, and the old leader's page knows",
  () =>
    Effect.gen(function* () {
      const { urlOf } = yield* startCluster
      const { leader: removed, page } = yield* openFollowersPage(urlOf)
      const pageOfRemoved = yield* openPage(urlOf(removed))
      yield* pageOfRemoved.awaitMembership(removed, "voter")

      expect(yield* page.changeMembers({ _tag: "Remove", nodeId: removed })).toMatchObject(succeeded)
      const next = yield* page.until((frame) =>
        DashboardClient.stateOf(frame, removed) === undefined ? DashboardClient.leaderOf(frame) : undefined
      )
      expect(JSON.parse((yield* page.get("/leader/activity")).text)).toMatchObject({ nodeId: next })
      expect(yield* page.save("greeting", "hello")).toMatchObject(succeeded)
      yield* pageOfRemoved.awaitMembership(removed, "none")
    })
)

scenario(
  "after the leader is removed, a gateway sends requests to the next one, although both still run",
  () =>
    Effect.gen(function* () {
      const { bootstrapMembers } = yield* startCluster
      const gateway = Dashboard.layerGateway({
        nodes: () => bootstrapMembers,
        stateOf: () => undefined,
        // Without `cause`, the gateway would be read-only.
        cause: () => Effect.fail({ message: "This gateway injects no faults" })
      })
      const services = yield* Layer.build(
        Layer.provideMerge(gateway, NodeHttp.layerServer({ listen: "127.0.0.1:0" }))
      )
      const page = yield* openPage(Context.get(services, NodeHttp.Server).url)
      const removed = yield* page.until(DashboardClient.leaderOf)

      expect(yield* page.changeMembers({ _tag: "Remove", nodeId: removed })).toMatchObject(succeeded)
      const next = yield* page.awaitLeaderOtherThan(removed)
      yield* page.awaitMembership(removed, "none")
      expect(JSON.parse((yield* page.get("/activity")).text)).toMatchObject({ nodeId: next })
      expect(yield* page.save("greeting", "hello")).toMatchObject(succeeded)
      expect(yield* page.get("/kv/greeting")).toEqual({ status: 200, text: "hello" })
    })
)
