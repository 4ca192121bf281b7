/**
 * Tests the users and passwords of the key-value store: logging in, and what happens to connected clients
 * when permissions or passwords change. Which role may make which call is the subject of `roles/Table.ts`.
 *
 * The nodes are real, with files and TCP ports, but run in the test's process. They are reached through
 * etcd's API, HTTP, the CLI, the dashboard's _gateway_ (a server that forwards a browser's requests to the
 * nodes), and _native clients_, which speak the library's own protocol.
 *
 * `setUp` enables authentication with two users: root, and Ann, who may only read the keys under `public/`.
 * It also writes `public/a`, and the key `k`, which Ann may not read.
 */
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Record from "effect/Record"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { scenario, temporaryDirectory, until } from "../support/Command.ts"
import * as InProcess from "../support/InProcess.ts"
import { bytes, publicKeys, setUp } from "./roles/Users.ts"
import * as Serving from "../support/Serving.ts"

/** The passwords that `setUp` gives the users. One has a colon, and the other is not ASCII. */
const rootPassword = "r:t"
const annPassword = "änn"

/** Logins as `user:password`, which is the form for both HTTP and the CLI. */
const rootLogin = `root:${rootPassword}`
const annLogin = `ann:${annPassword}`
const wrongLogin = "ann:no"

/** Values of `permType` in etcd's API. */
const permType = { write: 1, readWrite: 2 } as const

/** The CLI's exit code when the nodes refuse its user. */
const refusedCode = 2

/** Matches the error of a native client whose password is wrong, or whose login has ended. */
const invalidCredentials = { reason: { cause: { kind: "InvalidCredentials" } } }

/** The flags of `serve` that open the ports for native clients and for etcd's API. */
const portFlags = ({ clientsPort, etcdPort }: Serving.NodeSpec) => [
  ...["--clients", `127.0.0.1:${clientsPort}`],
  ...["--etcd", `127.0.0.1:${etcdPort}`]
]

const connectEtcd = ({ etcdPort }: Serving.NodeSpec) => EtcdClient.make({ endpoint: `127.0.0.1:${etcdPort}` })

/** Connects a native client that has neither a user nor a session. */
const connectAnonymously = ({ clientsPort }: Serving.NodeSpec) => {
  const options = { endpoints: [`127.0.0.1:${clientsPort}`], exactlyOnce: false }
  return Effect.map(
    Layer.build(Layer.provide(Kv.layer, NodeRaft.layerClient(KvMachine, options))),
    Context.get(Kv)
  )
}

/** Connects a native client that logs in as Ann. It has the default options, so it writes in a session. */
const connectAsAnn = ({ clientsPort }: Serving.NodeSpec, password: string) => {
  const options = { endpoints: [`127.0.0.1:${clientsPort}`], user: { name: "ann", password } }
  return Effect.map(
    Layer.build(Layer.provide(Kv.layer, NodeRaft.layerClient(KvMachine, options))),
    Context.get(Kv)
  )
}

/** Logs in through etcd's API, and returns the options with which a call acts as root. */
const logInAsRoot = (etcd: EtcdClient.EtcdClient) =>
  Effect.map(etcd.call("Authenticate", { name: "root", password: rootPassword }), ({ token }) => ({ token }))

/** The header for HTTP's basic authentication. */
const basicAuth = (login: string) => ({ authorization: `Basic ${Buffer.from(login).toString("base64")}` })

const get = (url: string, headers: Record<string, string> = {}) =>
  Effect.promise((signal) => fetch(url, { headers, signal }))

/** Returns the status of a GET request. It cancels the body, which may be an endless stream. */
const statusOf = (url: string, headers?: Record<string, string>) =>
  Effect.flatMap(get(url, headers), ({ body, status }) =>
    Effect.as(
      Effect.promise(async () => body?.cancel()),
      status
    )
  )

/** Requests an endless HTTP stream. Returns an effect that waits until the server has ended it. */
const openStream = Effect.fnUntraced(function* (url: string, headers?: Record<string, string>) {
  const response = yield* get(url, headers)
  expect(response.status, url).toBe(200)
  return Fiber.join(yield* Effect.forkChild(Effect.promise(() => response.text())))
})

/**
 * Starts a gateway for one node, and returns its URL. The action behind the dashboard's buttons is a fake: it
 * fails with a message that quotes the `authorization` header, which shows that a request has reached it.
 */
const startGateway = ({ id, url }: Serving.NodeSpec) =>
  Layer.build(
    Layer.provideMerge(
      Dashboard.layerGateway({
        nodes: () => [{ id, url }],
        stateOf: () => undefined,
        cut: () => [],
        cause: (_, authorization) => Effect.fail({ message: `caused by ${authorization}` })
      }),
      NodeHttp.layerServer({ listen: "127.0.0.1:0" })
    )
  ).pipe(Effect.map((context) => Context.get(context, NodeHttp.Server).url))

scenario("both nodes check passwords and tokens, and an open stream ends when it loses its permission", () =>
  Effect.gen(function* () {
    const nodes = yield* Serving.nodeSpecs(2)
    const [first, second] = nodes as [Serving.NodeSpec, Serving.NodeSpec]
    yield* Effect.forEach(nodes, (node) => InProcess.serve(node, portFlags(node)), { concurrency: 2 })
    const etcd = yield* connectEtcd(first)
    const gateway = yield* startGateway(first)

    // Phase 1: while authentication is disabled, two native clients connect, and three streams are opened
    // without a user.
    const anonymousKv = yield* connectAnonymously(second)
    yield* Effect.retry(anonymousKv.get("k"), Schedule.spaced(50))
    const earlyKv = yield* connectAsAnn(second, annPassword)
    yield* earlyKv.get("k")
    const nodeEventsEnded = yield* openStream(`${first.url}/events`)
    const gatewayEventsEnded = yield* openStream(`${gateway}/events`)
    const watchFailure = yield* Effect.forkChild(
      Effect.flip(Stream.runDrain(anonymousKv.watch({ prefix: "" })))
    )

    // Phase 2: enabling authentication ends those streams, and native clients now need a valid password.
    yield* setUp(etcd)
    yield* Effect.all([nodeEventsEnded, gatewayEventsEnded, Fiber.join(watchFailure)])
    expect((yield* Effect.flip(anonymousKv.put("k", bytes("")))).message).toContain(
      "provide a user and a password"
    )
    // This client logged in before Ann existed. After its first denial it logs in again, and then acts as
    // her.
    expect((yield* Effect.flip(earlyKv.get("k"))).reason._tag).toBe("Denied")
    expect(Option.isSome(yield* earlyKv.get("public/a"))).toBe(true)
    const guessingKv = yield* connectAsAnn(second, "no")
    expect(yield* Effect.flip(guessingKv.get("public/a"))).toMatchObject(invalidCredentials)
    expect(yield* Effect.flip(guessingKv.put("k", bytes("")))).toMatchObject(invalidCredentials)

    // Phase 3: HTTP accepts passwords, and a token that the first node has issued. Only root may read
    // `/events`.
    const { token: annToken } = yield* etcd.call("Authenticate", { name: "ann", password: annPassword })
    const headersOf = {
      nobody: {},
      wrongPassword: basicAuth(wrongLogin),
      ann: basicAuth(annLogin),
      annWithToken: { authorization: `Bearer ${annToken}` },
      root: basicAuth(rootLogin)
    }
    const statusesOf = (url: string) => Effect.all(Record.map(headersOf, (headers) => statusOf(url, headers)))
    for (const url of [second.url, gateway]) {
      expect(yield* statusesOf(`${url}/kv/public/a`)).toEqual({
        nobody: 401,
        wrongPassword: 401,
        ann: 200,
        annWithToken: 200,
        root: 200
      })
      expect(yield* statusesOf(`${url}/events`)).toEqual({
        nobody: 401,
        wrongPassword: 401,
        ann: 403,
        annWithToken: 403,
        root: 200
      })
      // This header makes a browser ask for a password.
      expect((yield* get(`${url}/`)).headers.get("www-authenticate")).toMatch(/^Basic /)
    }

    // Phase 4: only root may use the dashboard's buttons.
    const pressAddButton = (authHeaders: Record<string, string>) =>
      Effect.promise(async () => {
        const headers = { ...authHeaders, "content-type": "application/json" }
        const answer = await fetch(`${gateway}/faults`, { method: "POST", headers, body: '{"_tag":"Add"}' })
        return { status: answer.status, text: await answer.text() }
      })
    expect((yield* pressAddButton(headersOf.ann)).status).toBe(403)
    // These lengths bring the headers close to the 16 KiB that Node.js accepts. The gateway adds headers when
    // it asks the node about the user, so some requests are too large only for the node. The node then
    // answers 431 without checking the user, which the gateway must not take for a permission.
    for (let length = 16_000; length < 16_300; length += 20)
      expect((yield* pressAddButton({ authorization: "x".repeat(length) })).status).toBeOneOf([401, 431, 503])
    expect((yield* pressAddButton(headersOf.root)).text).toContain(
      `caused by ${headersOf.root.authorization}`
    )

    // Phase 5: the CLI acts as the user in `--user`. Root's `transfer` changes the leader.
    const exitCodeAs = (login: string, ...args: ReadonlyArray<string>) =>
      Effect.map(InProcess.run([...args, "--endpoint", second.url, "--user", login]), ({ code }) => code)
    const backup = join(yield* temporaryDirectory, "backup")
    expect(yield* exitCodeAs(annLogin, "get", "public/a")).toBe(0)
    expect(yield* exitCodeAs(annLogin, "get", "k")).toBe(refusedCode)
    expect(yield* exitCodeAs(wrongLogin, "get", "public/a")).toBe(refusedCode)
    expect(yield* exitCodeAs(rootLogin, "put", "p", "v")).toBe(0)
    expect(yield* exitCodeAs(annLogin, "transfer")).toBe(refusedCode)
    expect(yield* exitCodeAs(rootLogin, "transfer")).toBe(0)
    expect(yield* exitCodeAs(annLogin, "backup", backup)).toBe(refusedCode)
    expect(yield* exitCodeAs(rootLogin, "backup", backup)).toBe(0)

    // Phase 6: a native client with a session may write the one key that Ann is now granted, but no other.
    const asRoot = yield* logInAsRoot(etcd)
    const annKv = yield* connectAsAnn(second, annPassword)
    yield* etcd.call(
      "RoleGrantPermission",
      { name: "public", perm: { key: bytes("own"), permType: permType.write } },
      asRoot
    )
    yield* annKv.put("own", bytes("hers"))
    expect((yield* Effect.flip(annKv.put("k", bytes("")))).reason.cause).toMatchObject({
      kind: "PermissionDenied"
    })

    // Phase 7: Ann opens an etcd watch, with her token from before the change of leader, and a native one.
    const createWatch = { request_union: { _tag: "create_request" as const, value: publicKeys } }
    const etcdResponses = etcd.stream("Watch", Stream.make(createWatch), { token: annToken })
    const etcdWatch = yield* Stream.toQueue(etcdResponses, { capacity: 1 })
    expect(yield* Queue.take(etcdWatch)).toMatchObject({ created: true, canceled: false })
    const nativeWatch = yield* Stream.toQueue(annKv.follow({ prefix: "public/" }), { capacity: 1 })
    yield* Queue.take(nativeWatch)

    // Phase 8: Ann loses her role. Both watches end, and neither delivers the write that follows.
    yield* etcd.call("UserRevokeRole", { name: "ann", role: "public" }, asRoot)
    yield* etcd.call("Put", { key: bytes("public/late") }, asRoot)
    expect((yield* Queue.take(etcdWatch)).cancel_reason).toContain("permission denied")
    expect(yield* Effect.flip(Queue.take(nativeWatch))).toMatchObject({
      reason: { cause: { kind: "PermissionDenied" } }
    })
  })
)

scenario("a native client logs in again after a denial, so it recovers once its password is valid", () =>
  Effect.gen(function* () {
    const node = (yield* Serving.nodeSpecs(1))[0]!
    yield* InProcess.serve(node, portFlags(node))
    const etcd = yield* connectEtcd(node)
    yield* setUp(etcd)
    const asRoot = yield* logInAsRoot(etcd)
    const setAnnPassword = (password: string) =>
      etcd.call("UserChangePassword", { name: "ann", password }, asRoot)
    const readAndWritePublic = { ...publicKeys, permType: permType.readWrite }
    yield* etcd.call("RoleGrantPermission", { name: "public", perm: readAndWritePublic }, asRoot)
    const kv = yield* connectAsAnn(node, "next")
    const put = kv.put("public/a", bytes("hers"))

    // The application has its new password before the store does. It is denied until the store has it too.
    expect(yield* Effect.flip(put)).toMatchObject(invalidCredentials)
    yield* setAnnPassword("next")
    yield* put

    // A provisioning tool sets the same password again, which ends all of Ann's logins. One write and the
    // open stream fail, but the next write and a new stream succeed.
    const follow = kv.follow({ prefix: "public/" })
    const followed = yield* Stream.toQueue(follow, { capacity: 1 })
    yield* Queue.take(followed)
    yield* setAnnPassword("next")
    expect(yield* Effect.flip(put)).toMatchObject(invalidCredentials)
    yield* put
    expect(yield* Effect.flip(Queue.take(followed))).toMatchObject(invalidCredentials)
    yield* Stream.runHead(follow)

    // Once Ann is deleted, logging in again does not help, so the second write fails too.
    yield* etcd.call("UserDelete", { name: "ann" }, asRoot)
    expect(yield* Effect.flip(put)).toMatchObject(invalidCredentials)
    expect(yield* Effect.flip(put)).toMatchObject(invalidCredentials)
  })
)

scenario("a restart with --reset-root-password replaces root's password, and keeps the other users", () =>
  Effect.gen(function* () {
    const node = (yield* Serving.nodeSpecs(1))[0]!
    const { stop } = yield* InProcess.serve(node, portFlags(node))
    yield* Effect.scoped(Effect.flatMap(connectEtcd(node), setUp))
    yield* stop

    const passwordFile = join(yield* temporaryDirectory, "password")
    writeFileSync(passwordFile, "new\n")
    const { errorLines } = yield* InProcess.serve(node, ["--reset-root-password", passwordFile])
    yield* until(Effect.map(errorLines, (lines) => lines.join().includes("The root password has been set")))

    const statusAs = (login: string) => statusOf(`${node.url}/kv/k`, basicAuth(login))
    expect(yield* statusAs(rootLogin)).toBe(401)
    expect(yield* statusAs("root:new")).toBe(200)
    // Ann may not read this key. If her password were no longer valid, the status would be 401.
    expect(yield* statusAs(annLogin)).toBe(403)
  })
)
