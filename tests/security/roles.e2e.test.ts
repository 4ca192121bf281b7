/** What clients of `serve` get to see with their role. `roles/Table.ts` says who may use which entry. */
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

const flagsOf = ({ caFile, certFile, keyFile }: Files) => [
  ...["--tls-cert", certFile],
  ...["--tls-key", keyFile],
  ...["--tls-ca", caFile]
]

/** Two nodes with certificates, and the clients of an operator. */
const start = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const issue = (name: string, role?: string) =>
    authority.issue(directory, { name, ...(role === undefined ? {} : { role }) })
  const places = yield* Serving.nodeSpecs(2)
  yield* Effect.forEach(
    places,
    (place) =>
      InProcess.serve(place, [
        ...["--clients", `127.0.0.1:${place.clientsPort}`],
        ...flagsOf(issue(place.id, "node"))
      ]),
    { concurrency: "unbounded" }
  )
  const operator = issue("ann", "operator")
  const asOperator = yield* Effect.forEach(places, ({ httpPort }) => {
    const ask = Requests.makeHttp(httpPort, operator)
    return Effect.as(
      until(Effect.map(ask({ method: "GET", path: "/readyz" }), ({ status }) => status === 200)),
      (question: Requests.HttpQuestion) =>
        Effect.map(ask(question), ({ text }) => JSON.parse(text) as unknown)
    )
  })
  return { ask: asOperator[0]!, issue, operator, places }
})

describe("a client", () => {
  scenario("that is a reader sees no payloads on the dashboard, not even through a follower", () =>
    Effect.gen(function* () {
      const { ask, issue, operator, places } = yield* start
      yield* ask({ method: "PUT", path: "/kv/k", body: "v" })
      const reader = issue("rita", "reader")
      // A follower asks the leader with its own certificate, which may see everything.
      const readActivity = (tls: Files, port: number) =>
        Effect.map(
          Requests.makeHttp(port, tls)({ method: "GET", path: "/leader/activity" }),
          ({ text }) => text
        )
      for (const { httpPort } of places) {
        expect(yield* readActivity(operator, httpPort)).toContain("<1 bytes>")
        expect(yield* readActivity(reader, httpPort)).toContain('"name":"Put","error":null,"payload":null')
      }
    })
  )

  scenario("may do what its role includes, and gets an error that names the role that it needs", () =>
    Effect.gen(function* () {
      const { issue, places } = yield* start
      const { clientsPort, httpPort } = places[0]!
      const transfer = ["transfer"]
      const at = (role: string | undefined, args: ReadonlyArray<string>) =>
        Effect.map(
          InProcess.run([
            ...args,
            ...["--endpoint", `https://127.0.0.1:${httpPort}`],
            ...flagsOf(issue(role ?? "blank", role))
          ]),
          ({ code, errorLines }) => [code, errorLines.join("\n")] as const
        )
      const refused = (role: string, needed: string): ReadonlyArray<unknown> => [
        2,
        expect.stringContaining(`has the role ${role}, but the request needs the role ${needed}`)
      ]
      expect(yield* at("writer", ["put", "k", "v"])).toEqual([0, ""])
      expect(yield* at("reader", ["get", "k"])).toEqual([0, ""])
      expect(yield* at("reader", ["put", "k", "v"])).toEqual(refused("reader", "writer"))
      const tls = issue("writer", "writer")
      const clients = [true, false].map((exactlyOnce) =>
        NodeRaft.layerClient(KvMachine, { endpoints: [`127.0.0.1:${clientsPort}`], tls, exactlyOnce })
      )
      for (const client of clients) {
        const setQuota = KvMachine.use(({ SetQuota }) => Effect.flip(SetQuota({ bytes: 1 })))
        const { reason } = yield* Effect.provide(setQuota, client)
        expect(reason.cause).toMatchObject({ _tag: "Forbidden", needed: "operator" })
      }
      expect(yield* at("writer", ["call", "Revision"])).toEqual(refused("writer", "operator"))
      expect(yield* at("writer", ["sql", "SELECT 1"])).toEqual(refused("writer", "operator"))
      expect(yield* at("operator", ["call", "Revision"])).toEqual([0, ""])
      expect(yield* at("writer", transfer)).toEqual(refused("writer", "operator"))
      expect((yield* at("operator", transfer))[0]).toBe(0)
      expect(yield* at(undefined, ["get", "k"])).toEqual([2, expect.stringContaining("has no role")])
    })
  )
})
