/**
 * Tests what each role in a certificate can do on the dashboard, as docs/guides/operate/dashboard.md lists
 * it. Two nodes with TLS run in this process.
 *
 * Each user opens the page of the follower. That node reads the leader's reports and forwards requests with
 * its own certificate, which may do everything, so a user could gain rights there.
 */
import { Authority } from "@effect-raft/test-certificates/Authority"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, temporaryDirectory, until } from "../support/Command.ts"
import * as DashboardClient from "../support/DashboardClient.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"
import * as Visitor from "./Visitor.ts"

const authority = new Authority()

/** The requests with which the page loads and fills itself. */
const readPaths = ["/", "/look.css", "/kv?values=text", "/leader/activity"]

/** The roles that can open the page, and what else each may do. */
const admitted = [
  { role: "reader", mayWrite: false, mayOperate: false },
  { role: "writer", mayWrite: true, mayOperate: false },
  { role: "operator", mayWrite: true, mayOperate: true },
  { role: "node", mayWrite: true, mayOperate: true }
]

/** Starts the nodes, and writes a key. `visitFollower` makes a visitor whose certificate has this role. */
const startCluster = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const issue = (name: string, role: string | undefined) =>
    authority.issue(directory, { name, role: role ?? null })
  const specs = yield* Serving.nodeSpecs(2)
  const serve = (spec: Serving.NodeSpec) => {
    const { caFile, certFile, keyFile } = issue(spec.id, "node")
    return InProcess.serve(spec, ["--tls-cert", certFile, "--tls-key", keyFile, "--tls-ca", caFile])
  }
  yield* Effect.forEach(specs, serve, { concurrency: "unbounded" })
  const urlOf = ({ httpPort }: Serving.NodeSpec) => `https://127.0.0.1:${httpPort}`

  const tls = issue("admin", "operator")
  const admins = yield* Effect.forEach(specs, (spec) => Visitor.make(urlOf(spec), { tls }))
  for (const { get } of admins) yield* until(Effect.map(get("/readyz"), ({ status }) => status === 200))
  const admin = admins[0]!
  expect((yield* admin.save("greeting", "hello")).status).toBe(200)

  const readLeader = Effect.map(
    admin.get("/status"),
    ({ text }) => (JSON.parse(text) as { leader: string }).leader
  )
  const visitFollower = Effect.fnUntraced(function* (role: string | undefined) {
    const leader = yield* readLeader
    const follower = specs.find(({ id }) => id !== leader)!
    const visitor = yield* Visitor.make(urlOf(follower), { tls: issue(role ?? "nobody", role) })
    return { follower: follower.id, leader, visitor }
  })
  return { admin, readLeader, visitFollower }
})

/** The answer to a request for which the certificate's role is not enough. */
const refusal = (needed: string) => ({
  status: 403,
  text: expect.stringContaining(`"needed":"${needed}"`) as string
})

scenario("a monitor, and a certificate without a role, get no part of the dashboard", () =>
  Effect.gen(function* () {
    const { visitFollower } = yield* startCluster
    for (const role of ["monitor", undefined]) {
      const { follower, visitor } = yield* visitFollower(role)
      // A certificate without a role is refused whatever it asks for.
      const withoutRole = { status: 403, text: expect.stringContaining("has no role") as string }
      const expected = (needed: string) => (role === undefined ? withoutRole : refusal(needed))
      for (const path of [...readPaths, "/activity", "/events", "/reports"])
        expect(yield* visitor.get(path), `${role}: ${path}`).toEqual(expected("reader"))
      expect(yield* visitor.save("greeting", "changed")).toEqual(expected("writer"))
      expect(yield* visitor.post("/leader/leadership", { to: follower })).toEqual(expected("operator"))
      // The same port does serve a monitor what it is meant to see.
      expect((yield* visitor.get("/status")).status).toBe(role === "monitor" ? 200 : 403)
    }
  })
)

// The roles share one cluster, because each node builds the page when it is first asked for it.
scenario(
  "a reader sees keys, a writer also saves them, and an operator or a node also changes the leader",
  () =>
    Effect.gen(function* () {
      const { admin, readLeader, visitFollower } = yield* startCluster
      for (const { mayOperate, mayWrite, role } of admitted) {
        const { follower, leader, visitor } = yield* visitFollower(role)

        // The page loads, and shows both nodes. It learns the role, to hide the buttons that would be
        // refused.
        for (const path of readPaths) expect((yield* visitor.get(path)).status, `${role}: ${path}`).toBe(200)
        expect((yield* visitor.get("/kv?values=text")).text).toContain("hello")
        const page = yield* visitor.openEvents
        expect(yield* page.until(DashboardClient.leaderOf)).toBe(leader)
        expect(page.hello()).toMatchObject({ role, servedBy: follower })

        // The payload of a command names its key.
        const { text: activity } = yield* visitor.get("/leader/activity")
        expect(JSON.parse(activity)).toMatchObject({ nodeId: leader, isRedacted: !mayOperate })
        expect(activity.includes("greeting"), role).toBe(mayOperate)

        // Save a key.
        expect(yield* visitor.save(role, "saved")).toMatchObject(
          mayWrite ? { status: 200 } : refusal("writer")
        )
        expect((yield* admin.get(`/kv/${role}`)).status).toBe(mayWrite ? 200 : 404)

        // Let the follower lead.
        const transfer = yield* visitor.post("/leader/leadership", { to: follower })
        if (mayOperate) {
          expect(transfer.status).toBe(200)
          yield* page.until((frame) => (DashboardClient.leaderOf(frame) === follower ? true : undefined))
        } else {
          expect(transfer).toEqual(refusal("operator"))
          const removal = yield* visitor.post("/leader/membership", { _tag: "Remove", nodeId: follower })
          expect(removal).toEqual(refusal("operator"))
          expect(yield* readLeader).toBe(leader)
        }
      }
    })
)
