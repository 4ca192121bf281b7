/**
 * Sends values that are built to overflow the stack or to keep the CPU busy: deeply nested JSON, huge
 * numbers, and malformed texts and bytes. If such a value got into the log, it could stop every node, and
 * again after each restart or restore. So each port must refuse it first.
 *
 * Three real processes (`fuzz/shop-node.ts`) run the shop that `effect-raft init` creates, and `Profiles`, a
 * state machine whose payloads can nest and hold a bigint.
 */
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import * as Caller from "@effect-raft/core/Caller"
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
import { scenario, start, temporaryDirectory } from "../support/Command.ts"
import * as Apis from "./fuzz/Apis.ts"
import { hasStackTrace } from "./fuzz/Library.ts"
import { Profiles } from "./fuzz/Profiles.ts"
import { brackets } from "./fuzz/Values.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import type { Machine } from "@effect-raft/core/internal/machines/definition/Machine"

/**
 * The ports of a node. Node `n` listens on the base port plus the offset plus `n`. `shop` and `profiles` are
 * the web ports of the two state machines.
 */
const offsets = { peers: 0, clients: 10, admin: 20, shop: 30, profiles: 40 }
type Port = keyof typeof offsets
const nodeNumbers = [1, 2, 3]

/** The number for the ports of the node that runs on the restored backup. */
const restoredNodeNumber = 4

/** The limits on one field of a payload, from `PayloadLimits.ts`. */
const maxDepth = 100
const maxDigits = 1000

// --- The hostile values ----------------------------------------------------------------------------------

/**
 * `brackets(n)` is the JSON of arrays that are nested `n` deep. Below the key "0", they overflow the stack
 * even in `JSON.stringify`.
 */
const deepJson = `{"0":${brackets(10_000)}}`

/** JSON texts that no field accepts. */
const invalidJson = [
  brackets(maxDepth + 1),
  brackets(7000),
  brackets(200_000),
  deepJson,
  "[".repeat(5000),
  '"\\u12',
  "1e999"
]

/** JSON strings with more digits than a number may have. */
const longNumbers = [maxDigits + 1, 10_000, 900_000].map((digits) => `"${"9".repeat(digits)}"`)

/** Without JSON around it, a short text may be a valid value, such as the name of a seat. */
const isTooLongForName = (text: string) => text.length > 40

/** Node refuses a request whose URL and headers exceed 16 KiB, so our code would never see it. */
const fitsInUrl = (text: string) => text.length < 15_000

// No public query of the shop has a payload.
const shopMethods = { port: "shop", machine: Shop, command: "Hold", queries: [] } as const
const profileMethods = { port: "profiles", machine: Profiles, command: "Save", queries: ["Measure"] } as const

/** The fields to attack, each with its web port, the methods that take it, and the values to send in it. */
const targets = [
  { ...shopMethods, field: "seat", values: [...invalidJson, ...longNumbers] },
  { ...profileMethods, field: "settings", values: invalidJson },
  { ...profileMethods, field: "folders", values: invalidJson },
  { ...profileMethods, field: "points", values: longNumbers }
]

type Target = (typeof targets)[number]

// --- HTTP requests ---------------------------------------------------------------------------------------

type HttpRequest = Apis.Request & { readonly port: Port }

const post = (port: Port, path: string, body: string) => ({
  port,
  method: "POST",
  path,
  type: "application/json",
  body
})

/** The requests that put `json` into the target's field, at the web port and through the admin API. */
const httpRequestsFor = ({ command, field, port, queries }: Target, json: string): Array<HttpRequest> => {
  const payload = `{"${field}":${json}}`
  const callByName = (path: string, name: string) =>
    post("admin", path, `{"name":"${name}","payload":${payload}}`)
  const posts = [
    post(port, `/${port}/${command}`, payload),
    callByName("/call", command),
    ...queries.map((query) => callByName("/call", query)),
    ...queries.map((query) => callByName("/call/changes", query))
  ]
  if (!isTooLongForName(json) || !fitsInUrl(json)) return posts

  const gets = queries
    .flatMap((query) => [`/${port}/${query}`, `/${port}/${query}/changes`])
    .map((path) => ({ port, method: "GET", path, query: `${field}=${json}` }))
  return [...posts, ...gets]
}

/** Further routes of the admin API that take JSON. They all get the same body, with fields that they read. */
const adminPaths = [
  "/membership",
  "/leadership",
  "/machines/remove",
  "/schedule/cancel",
  "/schedule/retry",
  "/schedule/failed"
]

const httpRequests: ReadonlyArray<HttpRequest> = [
  ...targets.flatMap((target) => target.values.flatMap((json) => httpRequestsFor(target, json))),
  ...adminPaths.flatMap((path) =>
    invalidJson.map((json) =>
      post("admin", path, `{"_tag":${json},"to":${json},"name":${json},"id":${json}}`)
    )
  )
]

/** Whether an answer blames the request, and has a message that shows no crash. */
const isCleanRefusal = (status: number, text: string) =>
  [400, 413].includes(status) && text !== "" && !hasStackTrace(text) && !text.includes("call stack")

// --- Requests of the native protocol ---------------------------------------------------------------------

/**
 * Encodes a call of the method `_tag` with a payload that its Schema would not encode. The first four bytes
 * of a call name its method, so they are taken from a valid call.
 */
const forgeCall = (codec: Machine["command"], _tag: string, payload: Uint8Array) => {
  const valid = { _tag, seat: "Z1" }
  return Buffer.concat([codec.encode(valid).subarray(0, 4), payload])
}

/** A payload whose only field has these bytes. */
const withField = (field: string, bytes: Uint8Array) =>
  BinaryCodec.fromSchema(Schema.Struct({ [field]: Schema.Uint8Array })).encode({ [field]: bytes })

/** A varint of 512 KiB: each byte but the last says that another follows. Decoding it would take minutes. */
const longVarint = new Uint8Array(2 ** 19).fill(0xff).with(2 ** 19 - 1, 1)

/** A payload of the shop's `Hold` whose field `seconds` is such a varint. */
const makeLongSeconds = () => {
  // A payload begins with its length as a varint, which is 2 ** 19 here.
  const length = Uint8Array.of(0x80, 0x80, 0x20)
  const payload = Buffer.concat([length, longVarint])
  // In a valid payload, the bytes between the length and the value name the field. They overwrite the
  // beginning of the varint.
  const valid = BinaryCodec.fromSchema(Schema.Struct({ seconds: Schema.Int })).encode({ seconds: 1 })
  payload.set(valid.subarray(1, -1), length.length)
  return payload
}

/** Commands, queries and live queries with hostile bytes in the target's field. */
const nativeRequests = ({ command, field, machine, queries: queryNames }: Target): Array<ClientRequest> => {
  const codecs = machine.internals.machine
  const fieldValues = [longVarint, ...invalidJson.filter(isTooLongForName).map((json) => Buffer.from(json))]
  // Each payload is sent whole, and without its last byte.
  const payloads = fieldValues
    .map((bytes) => withField(field, bytes))
    .flatMap((payload) => [payload, payload.subarray(0, -1)])
  const commandPayloads = machine === Shop ? [...payloads, makeLongSeconds()] : payloads
  const commands = commandPayloads.map((payload) => forgeCall(codecs.command, command, payload))
  const queries = queryNames.flatMap((name) =>
    payloads.map((payload) => forgeCall(codecs.query, name, payload))
  )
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
 * Sends the target's native requests one by one. It uses the transport directly, because a client would
 * refuse them itself. Returns the tag of each failure's reason, or that of the answer if it is no failure.
 */
const sendNative = Effect.fnUntraced(
  function* (endpoint: string, target: Target) {
    const answers = yield* Queue.unbounded<ClientAnswer, Error>()
    const transport = yield* RaftClientTransport
    const { send } = yield* transport.connect({
      endpoint,
      clusterName: "effect-raft",
      clusterId: null,
      groupId: "default",
      machineName: target.machine.key,
      handler: {
        onAnswers: (arrived) => {
          Queue.offerAllUnsafe(answers, arrived)
        },
        onLost: (detail) => {
          Effect.runSync(Queue.fail(answers, new Error(`Connection lost: ${detail}`)))
        }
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

// --- The test --------------------------------------------------------------------------------------------

/** Runs the CLI in this process, and expects it to succeed. */
const expectCliToSucceed = (...args: Array<string>) =>
  Effect.map(InProcess.run(args), ({ code, errorLines }) => expect(code, errorLines.join("\n")).toBe(0))

scenario("the shop refuses deep, huge and malformed values at every port, and its backup restores", () =>
  Effect.gen(function* () {
    // Start the three nodes.
    const directory = yield* temporaryDirectory
    const base = yield* Ports.reserve((from) =>
      Object.values(offsets).flatMap((offset) =>
        [...nodeNumbers, restoredNodeNumber].map((n) => from + offset + n)
      )
    )
    const portOf = (port: Port, n: number) => String(base + offsets[port] + n)
    const address = (port: Port, n: number) => `127.0.0.1:${portOf(port, n)}`
    const url = (port: Port, n: number) => `http://${address(port, n)}`
    const nodes = yield* Effect.forEach(nodeNumbers, (n) => {
      const options = {
        nodeId: `n${n}`,
        members: Object.fromEntries(nodeNumbers.map((member) => [`n${member}`, address("peers", member)])),
        directory: `${directory}/n${n}`,
        clients: address("clients", n),
        http: address("admin", n),
        config: { electionTimeout: "5 seconds" }
      }
      return start([JSON.stringify(options), portOf("profiles", n)], "", {
        program: `${import.meta.dirname}/fuzz/shop-node.ts`,
        env: { PORT: portOf("shop", n) }
      })
    })
    for (const n of nodeNumbers) {
      for (const port of ["shop", "profiles", "admin"] as const) yield* Http.awaitListening(url(port, n))
      yield* Http.awaitReady(url("admin", n))
    }

    // Save values that are exactly at the limits. They must be accepted, and later survive the backup.
    const endpoints = nodeNumbers.map((n) => address("clients", n))
    const profiles = yield* Effect.provide(
      Profiles,
      yield* Layer.build(NodeRaft.layerClient(Profiles, { endpoints }))
    )
    const deepest = JSON.parse(brackets(maxDepth)) as []
    const profile = { settings: deepest, folders: deepest, points: 10n ** BigInt(maxDigits) - 1n }
    yield* Caller.asServer(profiles.Save(profile))

    // Attack each node in turn. Afterwards, an honest guest must still be able to hold a seat there.
    const startMillis = performance.now()
    const faults: Array<string> = []
    const reasons: Array<string> = []
    for (const n of nodeNumbers) {
      for (const request of httpRequests) {
        const { status, text } = yield* Apis.send(url(request.port, n), request, "head")
        if (isCleanRefusal(status, text)) continue
        const sent = String(request.body ?? request.query).slice(0, 60)
        faults.push(`${request.path} ${sent}: ${status} ${text.slice(0, 200)}`)
      }
      for (const target of targets) reasons.push(...(yield* sendNative(address("clients", n), target)))
      // These two ports do not speak HTTP, so they must give no HTTP answer, which `send` reports as status
      // 0.
      for (const port of ["peers", "clients"] as const) {
        const { status } = yield* Apis.send(url(port, n), post(port, "/", deepJson))
        expect(status, `the port for ${port}`).toBe(0)
      }
      const hold = yield* Http.logInToShop(url("shop", n))
      expect(yield* hold(`A${n}`)).toBe("204 ")
    }
    expect(faults).toEqual([])
    // A follower may refuse a native request without looking at its payload.
    expect(new Set(reasons.filter((reason) => reason !== "NotLeader"))).toEqual(
      new Set(["InvalidCommand", "InvalidQuery"])
    )
    const seconds = ((performance.now() - startMillis) / 1000).toFixed(1)
    yield* Console.log(
      `${nodeNumbers.length * httpRequests.length} HTTP and ${reasons.length} native requests refused in ${seconds} s`
    )

    // `effect-raft call` explains the problem too, for a command and for a live query.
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

    // All nodes are still ready. Take a backup, and kill them.
    for (const n of nodeNumbers)
      expect((yield* Http.request("GET", `${url("admin", n)}/readyz`)).status).toBe(200)
    const backup = `${directory}/shop.backup`
    yield* expectCliToSucceed("backup", backup, "-e", url("admin", 1))
    for (const node of nodes) node.kill("SIGKILL")
    for (const node of nodes) expect(yield* node.ended).toBe("SIGKILL")

    // The restored node has the seats of the honest guests, and the values at the limits.
    const restored = `${directory}/restored`
    const n1 = address("peers", restoredNodeNumber)
    yield* expectCliToSucceed(
      "restore",
      backup,
      "--run-jobs",
      "--directory",
      restored,
      "--node-id",
      "n1",
      "--member",
      `n1=${n1}`
    )
    yield* Effect.gen(function* () {
      const seats = yield* Shop.use((shop) => shop.Seats())
      expect(seats.map(({ seat }) => seat)).toEqual(["A1", "A2", "A3"])
      expect(yield* Profiles.use((restoredProfiles) => restoredProfiles.state())).toEqual(profile)
    }).pipe(
      Caller.asServer,
      Effect.provide(NodeRaft.layer([Shop, Profiles], { nodeId: "n1", members: { n1 }, directory: restored }))
    )
  })
)
