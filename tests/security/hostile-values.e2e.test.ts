/**
 * The shop of `effect-raft init` on three processes, while deep, huge and malformed values arrive at all
 * their ports.
 */
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import type { ClientAnswer, ClientRequest } from "@effect-raft/core/unstable"
import { request as streamRequest } from "@effect-raft/core/internal/machines/live/RemoteStreams"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import { Shop } from "../../examples/shop/src/Shop.ts"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { compileCache, scenario, start, temporaryDirectory } from "../support/Command.ts"
import * as Apis from "./fuzz/Apis.ts"
import { hasStackTrace } from "./fuzz/Library.ts"
import { Profiles } from "./fuzz/Profiles.ts"
import { brackets } from "./fuzz/Values.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import type { Machine } from "@effect-raft/core/internal/machines/definition/Machine"

const offsets = { peers: 0, clients: 10, admin: 20, shop: 30, profiles: 40 }
type Port = keyof typeof offsets
const all = [1, 2, 3]

/** With the key "0", `JSON.stringify` recurses. */
const deepJson = `{"0":${brackets(10_000)}}`

/** JSON texts that no field accepts. */
const invalidJson = [
  brackets(101),
  brackets(7000),
  brackets(200_000),
  deepJson,
  "[".repeat(5000),
  '"\\u12',
  "1e999"
]
const longNumbers = [1001, 10_000, 900_000].map((digits) => `"${"9".repeat(digits)}"`)

// No public query of the shop has a payload.
const shopMethods = { port: "shop", machine: Shop, command: "Hold", queries: [] } as const
const profileMethods = { port: "profiles", machine: Profiles, command: "Save", queries: ["Measure"] } as const
const targets = [
  { ...shopMethods, field: "seat", values: [...invalidJson, ...longNumbers] },
  { ...profileMethods, field: "settings", values: invalidJson },
  { ...profileMethods, field: "folders", values: invalidJson },
  { ...profileMethods, field: "points", values: longNumbers }
]

const post = (port: Port, path: string, body: string) => ({
  port,
  method: "POST",
  path,
  type: "application/json",
  body
})

const httpRequests: ReadonlyArray<Apis.Request & { readonly port: Port }> = [
  ...targets.flatMap(({ command, field, port, queries, values }) =>
    values.flatMap((json) => [
      post(port, `/${port}/${command}`, `{"${field}":${json}}`),
      post("admin", "/call", `{"name":"${command}","payload":{"${field}":${json}}}`),
      ...["/call", "/call/changes"].flatMap((path) =>
        queries.map((query) => post("admin", path, `{"name":"${query}","payload":{"${field}":${json}}}`))
      ),
      // In a URL, a short text is a valid name, and Node refuses a long one.
      ...(json.length > 40 && json.length < 15_000
        ? queries.flatMap((query) => [query, `${query}/changes`])
        : []
      ).map((name) => ({
        port,
        method: "GET",
        path: `/${port}/${name}`,
        query: `${field}=${json}`
      }))
    ])
  ),
  ...[
    "/membership",
    "/leadership",
    "/machines/remove",
    "/schedule/cancel",
    "/schedule/retry",
    "/schedule/failed"
  ].flatMap((path) =>
    invalidJson.map((json) =>
      post("admin", path, `{"_tag":${json},"to":${json},"name":${json},"id":${json}}`)
    )
  )
]

/** The name of a method, and then a payload that its Schema would not encode. */
const forge = (codec: Machine["command"], _tag: string, payload: Uint8Array) => {
  const valid = { _tag, seat: "Z1" }
  return Buffer.concat([codec.encode(valid).subarray(0, 4), payload])
}

/** A payload whose only field has these bytes. */
const withField = (field: string, bytes: Uint8Array) =>
  BinaryCodec.fromSchema(Schema.Struct({ [field]: Schema.Uint8Array })).encode({ [field]: bytes })

/** To read it would take minutes. */
const longVarint = new Uint8Array(2 ** 19).fill(0xff).with(2 ** 19 - 1, 1)

/** A payload of `Hold` whose `seconds` are such a varint. Its first three bytes say that 2 ** 19 follow. */
const longSeconds = Buffer.concat([Uint8Array.of(0x80, 0x80, 0x20), longVarint])
longSeconds.set(
  BinaryCodec.fromSchema(Schema.Struct({ seconds: Schema.Int }))
    .encode({ seconds: 1 })
    .subarray(1, -1),
  3
)

const nativeRequests = ({
  command,
  field,
  machine,
  queries: names
}: (typeof targets)[number]): Array<ClientRequest> => {
  const codecs = machine.internals.machine
  const payloads = [
    longVarint,
    ...invalidJson.filter(({ length }) => length > 40).map((json) => Buffer.from(json))
  ]
    .map((bytes) => withField(field, bytes))
    .flatMap((payload) => [payload, payload.subarray(0, -1)])
  const commands = [...payloads, ...(machine === Shop ? [longSeconds] : [])].map((payload) =>
    forge(codecs.command, command, payload)
  )
  const queries = names.flatMap((name) => payloads.map((payload) => forge(codecs.query, name, payload)))
  return [
    ...commands.map((bytes) => ({ _tag: "Propose", command: bytes }) as const),
    ...queries.map((bytes) => ({ _tag: "Query", consistency: "stale", query: bytes }) as const),
    ...queries.map((bytes) => {
      const request = streamRequest.encode({ _tag: "Answers", query: bytes })
      return { _tag: "Subscribe", creditBytes: 65_536, request } as const
    })
  ].map((request, id) => ({ ...request, id }))
}

/**
 * Sends the requests below a client, which would refuse them itself, and returns what each has ended with.
 */
const sendNative = Effect.fnUntraced(
  function* (endpoint: string, target: (typeof targets)[number]) {
    const answers = yield* Queue.unbounded<ClientAnswer, Error>()
    const { send } = yield* (yield* RaftClientTransport).connect({
      endpoint,
      clusterName: "effect-raft",
      clusterId: null,
      groupId: "default",
      machineName: target.machine.key,
      handler: {
        onAnswers: (arrived) => void Queue.offerAllUnsafe(answers, arrived),
        onLost: (detail) => void Effect.runSync(Queue.fail(answers, new Error(`Connection lost: ${detail}`)))
      }
    })
    return yield* Effect.forEach(nativeRequests(target), (request) => {
      send(request)
      return Effect.map(Queue.take(answers), (answer) =>
        "reason" in answer ? answer.reason._tag : answer._tag
      )
    })
  },
  Effect.scoped,
  Effect.provide(TcpClientTransport.layer())
)

const expectDone = (...args: Array<string>) =>
  Effect.map(InProcess.run(args), ({ code, errorLines }) => expect(code, errorLines.join("\n")).toBe(0))

scenario("the shop refuses deep, huge and malformed values at every port, and its backup restores", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const base = yield* Ports.reserve((from) =>
      Object.values(offsets).flatMap((offset) => [...all, 4].map((n) => from + offset + n))
    )
    const portOf = (port: Port, n: number) => String(base + offsets[port] + n)
    const address = (port: Port, n: number) => `127.0.0.1:${portOf(port, n)}`
    const url = (port: Port, n: number) => `http://${address(port, n)}`
    const nodes = yield* Effect.forEach(all, (n) => {
      const options = {
        nodeId: `n${n}`,
        members: Object.fromEntries(all.map((member) => [`n${member}`, address("peers", member)])),
        directory: `${directory}/n${n}`,
        clients: address("clients", n),
        http: address("admin", n),
        config: { electionTimeout: "5 seconds" }
      }
      return start([JSON.stringify(options), portOf("profiles", n)], "", {
        program: `${import.meta.dirname}/fuzz/shop-node.ts`,
        env: { PORT: portOf("shop", n), NODE_COMPILE_CACHE: compileCache }
      })
    })
    for (const n of all) {
      for (const port of ["shop", "profiles", "admin"] as const) yield* Http.awaitListening(url(port, n))
      yield* Http.awaitReady(url("admin", n))
    }

    // Values at the limits are accepted, so they are in the backup.
    const endpoints = all.map((n) => address("clients", n))
    const profiles = yield* Effect.provide(
      Profiles,
      yield* Layer.build(NodeRaft.layerClient(Profiles, { endpoints }))
    )
    const deepest = JSON.parse(brackets(100)) as []
    const profile = { settings: deepest, folders: deepest, points: 10n ** 1000n - 1n }
    yield* profiles.Save(profile)

    const startMillis = performance.now()
    const faults: Array<string> = []
    const reasons: Array<string> = []
    for (const n of all) {
      for (const request of httpRequests) {
        const { status, text } = yield* Apis.send(url(request.port, n), request, "head")
        if (![400, 413].includes(status) || text === "" || hasStackTrace(text) || text.includes("call stack"))
          faults.push(
            `${request.path} ${String(request.body ?? request.query).slice(0, 60)}: ${status} ${text.slice(0, 200)}`
          )
      }
      for (const target of targets) reasons.push(...(yield* sendNative(address("clients", n), target)))
      for (const port of ["peers", "clients"] as const)
        yield* Apis.send(url(port, n), post(port, "/", deepJson))
      const hold = yield* Http.logInToShop(url("shop", n))
      expect(yield* hold(`A${n}`)).toBe("204 ")
    }
    expect(faults).toEqual([])
    expect(new Set(reasons.filter((reason) => reason !== "NotLeader"))).toEqual(
      new Set(["InvalidCommand", "InvalidQuery"])
    )
    const seconds = ((performance.now() - startMillis) / 1000).toFixed(1)
    yield* Console.log(
      `${3 * httpRequests.length} HTTP and ${reasons.length} native requests refused in ${seconds} s`
    )

    for (const call of [["Save"], ["--follow", "Measure"]]) {
      const { code, errorLines } = yield* InProcess.run([
        "call",
        ...call,
        `{"settings":${deepJson}}`,
        "-e",
        url("admin", 1)
      ])
      expect([code, errorLines]).toEqual([2, [expect.stringContaining("nested")]])
    }

    for (const n of all) expect((yield* Http.request("GET", `${url("admin", n)}/readyz`)).status).toBe(200)
    const backup = `${directory}/shop.backup`
    yield* expectDone("backup", backup, "-e", url("admin", 1))
    for (const node of nodes) node.kill("SIGKILL")
    for (const node of nodes) expect(yield* node.ended).toBe("SIGKILL")

    const [restored, n1] = [`${directory}/restored`, address("peers", 4)]
    yield* expectDone("restore", backup, "--directory", restored, "--node-id", "n1", "--member", `n1=${n1}`)
    yield* Effect.gen(function* () {
      expect((yield* (yield* Shop).Seats()).map(({ seat }) => seat)).toEqual(["A1", "A2", "A3"])
      expect(yield* (yield* Profiles).state()).toEqual(profile)
    }).pipe(
      Effect.provide(NodeRaft.layer([Shop, Profiles], { nodeId: "n1", members: { n1 }, directory: restored }))
    )
  })
)
