/**
 * Tests what a user experiences with the role in a certificate (such as `reader` or `writer`): what the
 * dashboard shows, and which errors the CLI and the native client report. Two real nodes with TLS run
 * `effect-raft serve` in this process.
 *
 * `roles.process.test.ts` is the exhaustive test of which role may use which route or method.
 */
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Authority, type Files } from "@effect-raft/test-certificates/Authority"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, temporaryDirectory, until } from "../support/Command.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Requests from "./roles/Requests.ts"
import * as Serving from "../support/Serving.ts"

const authority = new Authority()

const tlsFlagsOf = ({ caFile, certFile, keyFile }: Files) => [
  ...["--tls-cert", certFile],
  ...["--tls-key", keyFile],
  ...["--tls-ca", caFile]
]

/**
 * Starts two nodes with TLS, and waits until both are ready. `issue` makes further certificates, and
 * `askAsOperator` sends an HTTPS request to the first node with the certificate `operator`.
 */
const start = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const issue = (name: string, role?: string) => authority.issue(directory, { name, role: role ?? null })
  const specs = yield* Serving.nodeSpecs(2)
  yield* Effect.forEach(
    specs,
    (spec) =>
      InProcess.serve(spec, [
        ...["--clients", `127.0.0.1:${spec.clientsPort}`],
        ...tlsFlagsOf(issue(spec.id, "node"))
      ]),
    { concurrency: "unbounded" }
  )
  const operator = issue("ann", "operator")
  const clients = specs.map(({ httpPort }) => Requests.makeHttp(httpPort, operator))
  for (const ask of clients)
    yield* until(Effect.map(ask({ method: "GET", path: "/readyz" }), ({ status }) => status === 200))
  const askAsOperator = (question: Requests.HttpQuestion) =>
    Effect.map(clients[0]!(question), ({ text }) => JSON.parse(text) as unknown)
  return { askAsOperator, issue, operator, specs }
})

describe("a client", () => {
  scenario("that is a reader sees no payloads on the dashboard, not even through a follower", () =>
    Effect.gen(function* () {
      const { askAsOperator, issue, operator, specs } = yield* start
      yield* askAsOperator({ method: "PUT", path: "/kv/k", body: "v" })
      const reader = issue("rita", "reader")
      // This route lists the commands that the leader has recently applied.
      const readActivity = (tls: Files, port: number) =>
        Effect.map(
          Requests.makeHttp(port, tls)({ method: "GET", path: "/leader/activity" }),
          ({ text }) => text
        )
      // One of the two nodes is a follower. It asks the leader with its own certificate, which may see
      // everything, so it must remove the payloads itself. An operator sees the size of the value.
      for (const { httpPort } of specs) {
        expect(yield* readActivity(operator, httpPort)).toContain("<1 bytes>")
        expect(yield* readActivity(reader, httpPort)).toContain('"name":"Put","error":null,"payload":null')
      }
    })
  )

  scenario("may do what its role includes, and gets an error that names the role that it needs", () =>
    Effect.gen(function* () {
      const { issue, specs } = yield* start
      const { clientsPort, httpPort } = specs[0]!
      /** Runs the CLI with a certificate that has this role, and returns its exit code and error output. */
      const runAs = (role: string | undefined, args: ReadonlyArray<string>) =>
        Effect.map(
          InProcess.run([
            ...args,
            ...["--endpoint", `https://127.0.0.1:${httpPort}`],
            ...tlsFlagsOf(issue(role ?? "blank", role))
          ]),
          ({ code, errorLines }) => [code, errorLines.join("\n")] as const
        )
      const succeeded = [0, ""]
      const refused = (role: string, needed: string): ReadonlyArray<unknown> => [
        2,
        expect.stringContaining(`has the role ${role}, but the request needs the role ${needed}`)
      ]

      // A writer may write keys, and a reader may only read them.
      expect(yield* runAs("writer", ["put", "k", "v"])).toEqual(succeeded)
      expect(yield* runAs("reader", ["get", "k"])).toEqual(succeeded)
      expect(yield* runAs("reader", ["put", "k", "v"])).toEqual(refused("reader", "writer"))

      // A monitor sees the cluster, but no keys.
      expect((yield* runAs("monitor", ["status"]))[0]).toBe(0)
      expect(yield* runAs("monitor", ["member", "list"])).toEqual(succeeded)
      expect(yield* runAs("monitor", ["get", "k"])).toEqual([
        2,
        expect.stringContaining("has the role monitor, but this port needs the role reader")
      ])

      // `SetQuota` needs an operator. A native client is refused both with a session and without one.
      const tls = issue("writer", "writer")
      const clients = [true, false].map((exactlyOnce) =>
        NodeRaft.layerClient(KvMachine, { endpoints: [`127.0.0.1:${clientsPort}`], tls, exactlyOnce })
      )
      for (const client of clients) {
        const setQuota = KvMachine.use(({ SetQuota }) => Effect.flip(SetQuota({ bytes: 1 })))
        const { reason } = yield* Effect.provide(setQuota, client)
        expect(reason.cause).toMatchObject({ _tag: "Forbidden", needed: "operator" })
      }

      // Calling a method by name, running SQL and transferring the leadership all need an operator.
      expect(yield* runAs("writer", ["call", "Revision"])).toEqual(refused("writer", "operator"))
      expect(yield* runAs("writer", ["sql", "SELECT 1"])).toEqual(refused("writer", "operator"))
      expect(yield* runAs("operator", ["call", "Revision"])).toEqual(succeeded)
      expect(yield* runAs("writer", ["transfer"])).toEqual(refused("writer", "operator"))
      expect((yield* runAs("operator", ["transfer"]))[0]).toBe(0)

      // A certificate without a role may not even read.
      expect(yield* runAs(undefined, ["get", "k"])).toEqual([2, expect.stringContaining("has no role")])
    })
  )
})
