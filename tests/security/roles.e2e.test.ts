/** What clients may do with the role of their certificate, over HTTP and the native protocol. */
import {
  type ClientAnswer,
  neededRoles,
  RaftClientTransport
} from "@effect-raft/core/internal/service/ports/RaftClientTransport"
import { ClusterName, defaultGroup } from "@effect-raft/core/internal/raft/model/NodeId"
import * as SessionRecord from "@effect-raft/core/internal/machines/sessions/SessionRecord"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Authority, type Files } from "@effect-raft/test-certificates/Authority"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, temporaryDirectory, until } from "../support/Command.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Requests from "./roles/Requests.ts"
import * as Serving from "../support/Serving.ts"

const authority = new Authority()

const flagsOf = ({ authorityFile, certificateFile, keyFile }: Files) => [
  ...["--tls-cert", certificateFile],
  ...["--tls-key", keyFile],
  ...["--tls-ca", authorityFile]
]

/** Two nodes with certificates, and the clients of an operator. */
const start = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const issue = (name: string, role?: string) =>
    authority.issue(directory, { name, ...(role === undefined ? {} : { role }) })
  const places = yield* Serving.places(2)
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
  const read = (path: string) => Effect.forEach(asOperator, (ask) => ask({ method: "GET", path }))
  /** Members and keys, as each node sees them. */
  const state = Effect.gen(function* () {
    const keys = yield* read("/kv?prefix=")
    const status = (yield* read("/status")) as ReadonlyArray<{ readonly members: unknown }>
    return { keys, members: status.map(({ members }) => members) }
  })
  return { ask: asOperator[0]!, issue, operator, places, state }
})

/** Sends requests on one connection. Returns the answers to those that change something. */
const sendNative = (port: number, tls: Files, requests: ReturnType<typeof Requests.nativeRequests>) =>
  Effect.gen(function* () {
    const answers = new Map<number, ClientAnswer>()
    const { connect } = yield* RaftClientTransport
    const { send } = yield* connect({
      endpoint: `127.0.0.1:${port}`,
      clusterName: ClusterName.make("effect-raft"),
      clusterId: null,
      groupId: defaultGroup,
      machineName: KvMachine.key,
      handler: {
        onAnswers: (batch) => {
          for (const answer of batch) if (answer._tag !== "End") answers.set(answer.id, answer)
        },
        onLost: () => undefined
      }
    })
    for (const request of requests) send(request)
    const isChange = ({ _tag }: (typeof requests)[number]) =>
      _tag in neededRoles && neededRoles[_tag as keyof typeof neededRoles] !== "reader"
    const changes = requests.filter(isChange)
    yield* until(Effect.sync(() => changes.every(({ id }) => answers.has(id))))
    return changes.map(({ id }) => answers.get(id)!)
  }).pipe(Effect.scoped, Effect.provide(TcpClientTransport.layerTls({ tls })))

/** Opens a session at the leader. */
const openSession = (places: ReadonlyArray<Serving.Place>, tls: Files) =>
  Effect.forEach(places, ({ clientsPort }) =>
    sendNative(clientsPort, tls, [{ _tag: "OpenSession", id: 1 }])
  ).pipe(
    Effect.flatMap((answers) => {
      const done = answers.flat().find((answer) => answer._tag === "Done")
      const answer = done === undefined ? undefined : SessionRecord.answerCodec.decode(done.bytes)
      return answer?._tag === "Opened"
        ? Effect.succeed(answer.session)
        : Effect.fail(new Error("No node leads"))
    })
  )

describe("a client", () => {
  scenario("that is a reader changes nothing, with no request over HTTP or the native protocol", () =>
    Effect.gen(function* () {
      const { ask, issue, operator, places, state } = yield* start
      yield* ask({ method: "PUT", path: "/kv/k", body: "v" })
      const record = SessionRecord.encode({ _tag: "Close", session: yield* openSession(places, operator) })

      const before = yield* state
      const reader = issue("rita", "reader")
      const questions = yield* Requests.httpQuestions
      const readable = /^(GET|HEAD|OPTIONS) /
      // Keys and errors of scheduled items may contain the application's data.
      const forOperators = /^(GET|HEAD) \/(schedule|schedule\/item|machines)$/
      for (const { clientsPort, httpPort } of places) {
        const asReader = Requests.makeHttp(httpPort, reader)
        yield* Effect.forEach(
          questions,
          (question) =>
            Effect.map(asReader(question), ({ status, text }) => {
              const name = `${question.method} ${question.path}`
              if (forOperators.test(name)) expect(status, name).toBe(403)
              else if (readable.test(name)) expect(status, name).not.toBe(403)
              // The path does not accept the method or the type of the body, so nothing was done either.
              else expect([403, 405, 415], `${name}: ${text}`).toContain(status)
            }),
          { concurrency: 8, discard: true }
        )
        const answers = yield* sendNative(clientsPort, reader, Requests.nativeRequests(record))
        for (const answer of answers)
          expect(answer).toMatchObject({ _tag: "Failed", reason: { _tag: "Forbidden", role: "reader" } })
      }
      expect(yield* state).toEqual(before)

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
