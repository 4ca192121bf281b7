/** Logins and changing permissions on real nodes. `roles/Table.ts` says who may use which entry. */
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
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { scenario, temporaryDirectory, until } from "../support/Command.ts"
import * as InProcess from "../support/InProcess.ts"
import { bytes, publicKeys, setUp } from "./roles/Users.ts"
import * as Serving from "../support/Serving.ts"

const portsOf = ({ clientsPort, etcdPort }: Serving.NodeSpec) => [
  ...["--clients", `127.0.0.1:${clientsPort}`],
  ...["--etcd", `127.0.0.1:${etcdPort}`]
]

const native = ({ clientsPort }: Serving.NodeSpec) =>
  NodeRaft.layerClient(KvMachine, { endpoints: [`127.0.0.1:${clientsPort}`], exactlyOnce: false })

/** A client of Ann with default options. */
const logIn = ({ clientsPort }: Serving.NodeSpec, password: string) => {
  const options = { endpoints: [`127.0.0.1:${clientsPort}`], user: { name: "ann", password } }
  return Effect.map(
    Layer.build(Layer.provide(Kv.layer, NodeRaft.layerClient(KvMachine, options))),
    Context.get(Kv)
  )
}

const basic = (user: string) => ({ authorization: `Basic ${Buffer.from(user).toString("base64")}` })

const get = (url: string, headers: Record<string, string> = {}) =>
  Effect.promise((signal) => fetch(url, { headers, signal }))

const statusOf = (url: string, headers?: Record<string, string>) =>
  Effect.flatMap(get(url, headers), ({ body, status }) =>
    Effect.as(
      Effect.promise(async () => body?.cancel()),
      status
    )
  )

/** Opens a response without an end, and returns the effect that waits for its end. */
const follow = Effect.fnUntraced(function* (url: string, headers?: Record<string, string>) {
  const response = yield* get(url, headers)
  expect(response.status, url).toBe(200)
  return Fiber.join(yield* Effect.forkChild(Effect.promise(() => response.text())))
})

const gatewayOf = ({ id, url }: Serving.NodeSpec) =>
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

scenario("passwords and tokens work on every node, and streams that are open end with their permission", () =>
  Effect.gen(function* () {
    const places = yield* Serving.nodeSpecs(2)
    const [one, other] = places as [Serving.NodeSpec, Serving.NodeSpec]
    yield* Effect.forEach(places, (place) => InProcess.serve(place, portsOf(place)), { concurrency: 2 })
    const etcd = yield* EtcdClient.make({ endpoint: `127.0.0.1:${one.etcdPort}` })
    const gateway = yield* gatewayOf(one)
    const nativeKv = Context.get(yield* Layer.build(Layer.provide(Kv.layer, native(other))), Kv)
    yield* Effect.retry(nativeKv.get("k"), Schedule.spaced(50))
    const early = yield* logIn(other, "änn")
    yield* early.get("k")
    const anonymous = [
      ...(yield* Effect.forEach([`${one.url}/events`, `${gateway}/events`], (url) => follow(url))),
      Fiber.join(yield* Effect.forkChild(Effect.flip(Stream.runDrain(nativeKv.watch({ prefix: "" })))))
    ]
    yield* setUp(etcd)
    yield* Effect.all(anonymous)
    expect((yield* Effect.flip(nativeKv.put("k", bytes("")))).message).toContain(
      "provide a user and a password"
    )
    // It logged in while that had no meaning, and does so again after its first denial.
    expect((yield* Effect.flip(early.get("k"))).reason._tag).toBe("Denied")
    expect(Option.isSome(yield* early.get("public/a"))).toBe(true)
    const guessing = yield* logIn(other, "no")
    const denial = { reason: { cause: { kind: "InvalidCredentials" } } }
    expect(yield* Effect.flip(guessing.get("public/a"))).toMatchObject(denial)
    expect(yield* Effect.flip(guessing.put("k", bytes("")))).toMatchObject(denial)

    const { token } = yield* etcd.call("Authenticate", { name: "ann", password: "änn" })
    const [ann, root] = [basic("ann:änn"), basic("root:r:t")]
    for (const url of [other.url, gateway]) {
      const statuses = (path: string) =>
        Effect.forEach([{}, basic("ann:no"), ann, { authorization: `Bearer ${token}` }, root], (as) =>
          statusOf(url + path, as)
        )
      expect(yield* statuses("/kv/public/a")).toEqual([401, 401, 200, 200, 200])
      expect(yield* statuses("/events")).toEqual([401, 401, 403, 403, 200])
      expect((yield* get(`${url}/`)).headers.get("www-authenticate")).toMatch(/^Basic /)
    }
    const add = (as: Record<string, string>) =>
      Effect.promise(async () => {
        const headers = { ...as, "content-type": "application/json" }
        const answer = await fetch(`${gateway}/faults`, { method: "POST", headers, body: '{"_tag":"Add"}' })
        return { status: answer.status, text: await answer.text() }
      })
    expect((yield* add(ann)).status).toBe(403)
    // The gateway adds headers, so some of these are too large only for the node, which then checks no user.
    for (let length = 16_000; length < 16_300; length += 20)
      expect((yield* add({ authorization: "x".repeat(length) })).status).toBeOneOf([401, 431, 503])
    expect((yield* add(root)).text).toContain(`caused by ${root.authorization}`)

    const run = (user: string, ...args: ReadonlyArray<string>) =>
      Effect.map(InProcess.run([...args, "--endpoint", other.url, "--user", user]), ({ code }) => code)
    const backup = join(yield* temporaryDirectory, "backup")
    expect([yield* run("ann:änn", "get", "public/a"), yield* run("ann:änn", "get", "k")]).toEqual([0, 2])
    expect([yield* run("ann:no", "get", "public/a"), yield* run("root:r:t", "put", "p", "v")]).toEqual([2, 0])
    expect([yield* run("ann:änn", "transfer"), yield* run("root:r:t", "transfer")]).toEqual([2, 0])
    expect([yield* run("ann:änn", "backup", backup), yield* run("root:r:t", "backup", backup)]).toEqual([
      2, 0
    ])

    // With the default client, which has a session.
    const asRoot = { token: (yield* etcd.call("Authenticate", { name: "root", password: "r:t" })).token }
    const kv = yield* logIn(other, "änn")
    yield* etcd.call(
      "RoleGrantPermission",
      { name: "public", perm: { key: bytes("own"), permType: 1 } },
      asRoot
    )
    yield* kv.put("own", bytes("hers"))
    expect((yield* Effect.flip(kv.put("k", bytes("")))).reason.cause).toMatchObject({
      kind: "PermissionDenied"
    })

    // After the change of leader, with the same token.
    const create = { request_union: { _tag: "create_request" as const, value: publicKeys } }
    const watch = yield* Stream.toQueue(etcd.stream("Watch", Stream.make(create), { token }), { capacity: 1 })
    expect(yield* Queue.take(watch)).toMatchObject({ created: true, canceled: false })
    const followed = yield* Stream.toQueue(kv.follow({ prefix: "public/" }), { capacity: 1 })
    yield* Queue.take(followed)
    yield* etcd.call("UserRevokeRole", { name: "ann", role: "public" }, asRoot)
    yield* etcd.call("Put", { key: bytes("public/late") }, asRoot)
    expect((yield* Queue.take(watch)).cancel_reason).toContain("permission denied")
    expect(yield* Effect.flip(Queue.take(followed))).toMatchObject({
      reason: { cause: { kind: "PermissionDenied" } }
    })
  })
)

scenario("a native client logs in again after a denial, so it recovers once its password is valid", () =>
  Effect.gen(function* () {
    const place = (yield* Serving.nodeSpecs(1))[0]!
    yield* InProcess.serve(place, portsOf(place))
    const etcd = yield* EtcdClient.make({ endpoint: `127.0.0.1:${place.etcdPort}` })
    yield* setUp(etcd)
    const asRoot = { token: (yield* etcd.call("Authenticate", { name: "root", password: "r:t" })).token }
    const setPassword = (password: string) =>
      etcd.call("UserChangePassword", { name: "ann", password }, asRoot)
    yield* etcd.call("RoleGrantPermission", { name: "public", perm: { ...publicKeys, permType: 2 } }, asRoot)
    const kv = yield* logIn(place, "next")
    const put = kv.put("public/a", bytes("hers"))
    const denial = { reason: { cause: { kind: "InvalidCredentials" } } }

    // The application got its new password before the store did.
    expect(yield* Effect.flip(put)).toMatchObject(denial)
    yield* setPassword("next")
    yield* put

    // A provisioning tool sets the same password again, which ends all logins.
    const follow = kv.follow({ prefix: "public/" })
    const followed = yield* Stream.toQueue(follow, { capacity: 1 })
    yield* Queue.take(followed)
    yield* setPassword("next")
    expect(yield* Effect.flip(put)).toMatchObject(denial)
    yield* put
    expect(yield* Effect.flip(Queue.take(followed))).toMatchObject(denial)
    yield* Stream.runHead(follow)

    yield* etcd.call("UserDelete", { name: "ann" }, asRoot)
    for (const call of [put, put]) expect(yield* Effect.flip(call)).toMatchObject(denial)
  })
)

scenario("a lost password of root is replaced when a node starts, and the other users are kept", () =>
  Effect.gen(function* () {
    const place = (yield* Serving.nodeSpecs(1))[0]!
    const { stop } = yield* InProcess.serve(place, portsOf(place))
    yield* Effect.scoped(Effect.flatMap(EtcdClient.make({ endpoint: `127.0.0.1:${place.etcdPort}` }), setUp))
    yield* stop
    const file = join(yield* temporaryDirectory, "password")
    writeFileSync(file, "new\n")
    const { errorLines } = yield* InProcess.serve(place, ["--reset-root-password", file])
    yield* until(Effect.map(errorLines, (lines) => lines.join().includes("The root password has been set")))
    const statuses = Effect.forEach(["root:r:t", "root:new", "ann:änn"], (user) =>
      statusOf(`${place.url}/kv/k`, basic(user))
    )
    expect(yield* statuses).toEqual([401, 200, 403])
  })
)
