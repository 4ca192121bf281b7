/**
 * Authentication in the etcd API of a real node: tokens on long-lived streams, permissions, and logins under
 * load. A client logs in with a password and gets a token, which expires when it has not been used for an
 * hour.
 */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as Http from "node:http"
import * as Nodes from "../support/Nodes.ts"
import { bytes } from "../support/Nodes.ts"

const root = { name: "root", password: "secret" }

/** Starts a node that requires authentication, and has the user `root`. */
const start = Effect.gen(function* () {
  const node = yield* Nodes.startOne()
  yield* node.etcd.call("UserAdd", root)
  yield* node.etcd.call("UserGrantRole", { user: "root", role: "root" })
  yield* node.etcd.call("AuthEnable", {})
  return node
})

it.live(
  "a stream of lease renewals extends its token, survives its expiry, and fails when the password changes",
  () =>
    Effect.gen(function* () {
      // Tokens expire by `currentTimeMillis`, which the test moves ahead. The rest of the node's clock is
      // real.
      const realClock = yield* Effect.clockWith(Effect.succeed)
      let minutesAhead = 0
      const currentTimeMillis = Effect.sync(() => realClock.currentTimeMillisUnsafe() + minutesAhead * 60_000)
      const clock = Object.create(realClock, {
        currentTimeMillis: { value: currentTimeMillis }
      }) as Clock.Clock
      const { etcd } = yield* Effect.provideService(start, Clock.Clock, clock)

      // Log in, and open a stream that renews a lease.
      const login = Effect.map(etcd.call("Authenticate", root), ({ token }) => ({ token }))
      const metadata = yield* login
      const { ID } = yield* etcd.call("LeaseGrant", { TTL: 600 }, metadata)
      const requests = yield* Queue.unbounded<{ ID: bigint }>()
      const responses = yield* Stream.toQueue(
        etcd.stream("LeaseKeepAlive", Stream.fromQueue(requests), metadata),
        { capacity: 1 }
      )
      const renew = Effect.andThen(Queue.offer(requests, { ID }), Queue.take(responses))
      // A separate call with the same token, which shows whether that is still valid.
      const listLeases = etcd.call("LeaseLeases", {}, metadata)

      // Renewals less than an hour apart keep the token valid beyond its first hour.
      for (const minutes of [0, 50, 100]) {
        minutesAhead = minutes
        assert.strictEqual((yield* renew).TTL, 600)
      }
      yield* listLeases

      // After 100 minutes without use, the token has expired, but the open stream still works.
      minutesAhead = 200
      assert.include((yield* Effect.flip(listLeases)).message, "invalid auth token")
      assert.strictEqual((yield* renew).TTL, 600)

      // A new password ends the stream.
      yield* etcd.call("UserChangePassword", { name: "root", password: "other" }, yield* login)
      assert.propertyVal(yield* Effect.flip(renew), "message", "etcdserver: invalid auth token")
    })
)

/** Starts a node, and logs in as root, and as Alice, who may read and write only the keys under `a/`. */
const startWithAlice = Effect.gen(function* () {
  const { etcd } = yield* start
  const asRoot = { token: (yield* etcd.call("Authenticate", root)).token }
  const alice = { name: "alice", password: "wonder" }
  const perm = { permType: 2, key: bytes("a/"), range_end: bytes("a0") }
  yield* etcd.call("UserAdd", alice, asRoot)
  yield* etcd.call("RoleAdd", { name: "a" }, asRoot)
  yield* etcd.call("RoleGrantPermission", { name: "a", perm }, asRoot)
  yield* etcd.call("UserGrantRole", { user: "alice", role: "a" }, asRoot)
  return { etcd, asRoot, asAlice: { token: (yield* etcd.call("Authenticate", alice)).token } }
})

it.live("a range needs a valid token and the permission for all its keys, also at a past revision", () =>
  Effect.gen(function* () {
    const { asAlice, asRoot, etcd } = yield* startWithAlice
    const { header } = yield* etcd.call("Put", { key: bytes("a/1") }, asRoot)

    for (const revision of [0, header!.revision]) {
      const own = { key: bytes("a/"), range_end: bytes("a0"), revision }
      assert.lengthOf((yield* etcd.call("Range", own, asAlice)).kvs, 1)
      const refusals = yield* Effect.all([
        Effect.flip(etcd.call("Range", { ...own, range_end: bytes("b") }, asAlice)),
        Effect.flip(etcd.call("Range", own, { token: "made-up" })),
        Effect.flip(etcd.call("Range", own))
      ])
      assert.deepStrictEqual(
        refusals.map(({ message }) => message),
        ["etcdserver: permission denied", "etcdserver: invalid auth token", "etcdserver: user name is empty"]
      )
    }
  })
)

it.live("a forbidden renewal ends its stream, after the renewals before it have been answered", () =>
  Effect.gen(function* () {
    const { asAlice, asRoot, etcd } = yield* startWithAlice
    for (const ID of [1n, 2n, 3n]) yield* etcd.call("LeaseGrant", { ID, TTL: 600 }, asRoot)
    // Alice may not write this key, so she may not renew its lease.
    yield* etcd.call("Put", { key: bytes("b"), lease: 3n }, asRoot)

    const requests = Stream.fromArray([1n, 2n, 1n, 2n, 3n, 1n].map((ID) => ({ ID })))
    const received = yield* etcd.stream("LeaseKeepAlive", requests, asAlice).pipe(
      Stream.map(({ ID }) => String(ID)),
      Stream.catch(({ message }) => Stream.succeed(message)),
      Stream.runCollect
    )
    assert.deepStrictEqual(received, ["1", "2", "1", "2", "etcdserver: permission denied"])
  })
)

// Only Linux has further loopback addresses by default.
it.live.runIf(process.platform === "linux")(
  "a login does not have to wait for a flood of logins from another address",
  () =>
    Effect.gen(function* () {
      const { url } = yield* start
      const signal = yield* Effect.abortSignal
      /** The HTTP statuses of the logins that have been answered so far. */
      const statuses: Array<number | undefined> = []
      /** Logs in through etcd's JSON API, on a new connection from this address. */
      const login = (localAddress: string, password: string) =>
        new Promise<void>((resolve) => {
          const options = { method: "POST", localAddress, signal, agent: false }
          Http.request(`${url}/v3/auth/authenticate`, options, ({ statusCode }) => {
            statuses.push(statusCode)
            resolve()
          })
            .on("error", () => resolve())
            .end(JSON.stringify({ name: "root", password }))
        })

      // The node checks one password at a time. When it answers the first of 150 logins, the others still
      // wait.
      yield* Effect.promise(() =>
        Promise.race(Array.from({ length: 150 }, () => login("127.0.0.2", "wrong")))
      )
      yield* Effect.promise(() => login("127.0.0.1", root.password))

      // Only the last login has the right password. It has succeeded while over a third of the flood still
      // waits, and not because the node has refused the others as unavailable.
      assert.include(statuses, 200)
      assert.notInclude(statuses, 503)
      assert.isBelow(statuses.length, 100)
    })
)
