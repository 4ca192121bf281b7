/**
 * The commands reach the nodes by the endpoints that they are given, also where the nodes' own URLs are of no
 * use.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** Two nodes at published ports. They tell URLs that only nodes can reach. n2 is the leader. */
const published: typeof fetch = (input) => {
  const { hostname, pathname } = new URL(new Request(input).url)
  const nodeId = { "one.example": "n1", "two.example": "n2" }[hostname]
  if (nodeId === undefined) return Promise.reject(new TypeError(`${hostname} cannot be reached`))
  if (pathname === "/leadership") return Promise.resolve(Response.json({ leader: "n1" }))
  const members = ["n1", "n2"].map((id) => {
    const urls = { address: `${id}.internal:7001`, http: `http://${id}.internal:7101`, clients: null }
    return { id, ...urls, membership: "voter", refusal: null }
  })
  const indexes = { commitIndex: 1, appliedIndex: 1, lastIndex: 1 }
  const role = nodeId === "n2" ? "Leader" : "Follower"
  const cluster = {
    clusterName: "effect-raft",
    clusterId: null,
    bootstrapBlockedReason: null,
    groupId: "default",
    machines: [],
    peers: [],
    releases: [
      { nodeId: "n1", apiHash: "0000aaaa", label: null },
      { nodeId: "n2", apiHash: "0000bbbb", label: "v2" }
    ],
    health: {
      state: "Healthy",
      lagMillis: 0,
      unflushedMillis: 0,
      fsyncMillis: 1,
      clockSkewSeconds: 0,
      logAheadSeconds: 0
    },
    term: 1,
    leader: "n2",
    members
  }
  return Promise.resolve(Response.json({ nodeId, role, ...indexes, ...cluster }))
}

it.live("status shows the release of each node", () =>
  Effect.gen(function* () {
    const { outputLines } = yield* Effect.provideService(
      InProcess.run(["status", "-e", "http://one.example,http://two.example"]),
      FetchHttpClient.Fetch,
      published
    )
    expect(outputLines.join("\n")).toMatch(
      /HEALTH +RELEASE +API\n.* n1 .*Healthy +none +0000aaaa\n.* n2 .*Healthy +v2 +0000bbbb/
    )
  })
)

it.live("status names a running migration beside the node's other state, and says what not to do", () =>
  Effect.gen(function* () {
    const migration = { machine: "app/Notes", position: 2, name: "migration 2", runningMillis: 65_000 }
    const migrating: typeof fetch = async (input) => {
      const status = (await (await published(input)).json()) as { health: object }
      const health = { ...status.health, state: "Migrating", migration, isUnchecked: true }
      return Response.json({ ...status, health })
    }
    const { errorLines, outputLines } = yield* Effect.provideService(
      InProcess.run(["status", "-e", "http://one.example,http://two.example"]),
      FetchHttpClient.Fetch,
      migrating
    )
    expect(outputLines.join("\n")).toMatch(/ n1 .*Migrating\+Checking/)
    expect(errorLines.join("\n")).toMatch(
      /n1 is migrating: it has been running migration 2 of app\/Notes for 1m 5s, and it has not yet compared[^]*a restart makes it start over/
    )
  })
)

it.live("status says if another cluster has restored the history, and how to release it", () =>
  Effect.gen(function* () {
    const archive = { lagMillis: 0, problem: null, continuedMarker: "h/continued.marker" }
    const continued: typeof fetch = async (input) =>
      Response.json({ ...((await (await published(input)).json()) as object), archive })
    const { errorLines } = yield* Effect.provideService(
      InProcess.run(["status", "-e", "http://one.example,http://two.example"]),
      FetchHttpClient.Fetch,
      continued
    )
    expect(errorLines.join("\n")).toMatch(
      /n1 reports that another cluster has restored .* delete h\/continued.marker/
    )
  })
)

it.live.each([
  [{ bootstrapBlockedReason: "restart all nodes" }, /^effect-raft: n\d: restart all nodes/],
  [{ archive: { lagMillis: 9000, isLagEstimated: true, problem: null } }, /last 9.0 s or more may be missing/]
] as const)("status explains %j", ([changed, expected]) =>
  Effect.gen(function* () {
    const { errorLines, outputLines } = yield* Effect.provideService(
      InProcess.run(["status", "-e", "http://one.example,http://two.example"]),
      FetchHttpClient.Fetch,
      async (input) => Response.json({ ...((await (await published(input)).json()) as object), ...changed })
    )
    expect([...errorLines, ...outputLines].join("\n")).toMatch(expected)
  })
)

it.live.each(["member list", "transfer"])(
  "behind published ports, `%s` reaches the leader, also if the endpoint of another node is first",
  (command) =>
    Effect.gen(function* () {
      const endpoints = ["--timeout", "10000", "-e", "http://one.example,http://two.example"]
      const { code, errorLines } = yield* Effect.provideService(
        InProcess.run([...command.split(" "), ...endpoints]),
        FetchHttpClient.Fetch,
        published
      )
      expect([code, errorLines]).toEqual([0, []])
    })
)

it.live.each([
  "add n3=n3.internal:7001 --learner",
  "replace n1=n1.internal:7001 n3=n3.internal:7001 --remove n2"
])(
  "`member %s` does not report that nothing has changed if it loses the leader after its first change",
  (command) =>
    Effect.gen(function* () {
      let isChanged = false
      const lostAfterChange: typeof fetch = (input) => {
        if (isChanged) return Promise.reject(new TypeError("the connection is lost"))
        isChanged = new Request(input).url.endsWith("/membership")
        return isChanged ? Promise.resolve(Response.json({ members: [] })) : published(input)
      }
      const { code, errorLines } = yield* Effect.provideService(
        InProcess.run(["member", ...command.split(" "), "--timeout", "300", "-e", "http://two.example"]),
        FetchHttpClient.Fetch,
        lostAfterChange
      )
      expect([code, errorLines]).toEqual([4, [expect.stringContaining("n3 was added as a learner")]])
    })
)

/** Requests to a proxy that wants a password and has the node below a path. It has nothing else. */
const throughProxy =
  (node: string): typeof fetch =>
  (input, init) => {
    const [, path] = /^http:\/\/proxy\.example\/raft(\/.*)$/.exec(new Request(input).url) ?? []
    const isKnown = new Headers(init?.headers).get("authorization") === `Basic ${btoa("me:secret")}`
    return path !== undefined && isKnown
      ? fetch(node + path, init)
      : Promise.resolve(new Response("nothing here", { status: 404 }))
  }

scenario("behind a proxy, every command uses the path and the password of its endpoint", () =>
  Effect.gen(function* () {
    const [place] = yield* Serving.nodeSpecs(1)
    yield* InProcess.serve(place!)
    const commands = [
      [["put", "key", "value"], /^revision \d+$/],
      [["get", "key", "--json"], /"value":"value"/],
      [["status"], /n1 +voter +Leader/],
      [["member", "list"], /n1 +voter .*leader/],
      [["member", "remove", "n9"], /n9 is not a member/, 1],
      [["transfer", "--to", "n9"], /n9/, 1],
      [["backup", `${yield* temporaryDirectory}/backup`], /all checksums correct/]
    ] as const
    for (const [command, answer, exitCode = 0] of commands) {
      const endpoint = ["-e", "http://me:secret@proxy.example/raft", ...LongTimeouts.clientFlags]
      const { code, errorLines, outputLines } = yield* Effect.provideService(
        InProcess.run([...command, ...endpoint]),
        FetchHttpClient.Fetch,
        throughProxy(place!.url)
      )
      expect([...outputLines, ...errorLines].join("\n")).toMatch(answer)
      expect(code).toBe(exitCode)
    }
  })
)
