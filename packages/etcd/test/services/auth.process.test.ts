/** Tokens on streams, and logins under load. */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as Http from "node:http"
import * as Nodes from "../support/Nodes.ts"

const root = { name: "root", password: "secret" }

const start = Effect.gen(function* () {
  const node = yield* Nodes.one()
  yield* node.etcd.call("UserAdd", root)
  yield* node.etcd.call("UserGrantRole", { user: "root", role: "root" })
  yield* node.etcd.call("AuthEnable", {})
  return node
})

it.live("a keep-alive stream keeps its token alive, outlasts it, and ends with the password", () =>
  Effect.gen(function* () {
    const clock = yield* Effect.clockWith(Effect.succeed)
    let minutes = 0
    const currentTimeMillis = Effect.sync(() => clock.currentTimeMillisUnsafe() + minutes * 60_000)
    const ahead = Object.create(clock, { currentTimeMillis: { value: currentTimeMillis } }) as Clock.Clock
    const { etcd } = yield* Effect.provideService(start, Clock.Clock, ahead)
    const login = Effect.map(etcd.call("Authenticate", root), ({ token }) => ({ token }))
    const metadata = yield* login
    const { ID } = yield* etcd.call("LeaseGrant", { TTL: 600 }, metadata)
    const requests = yield* Queue.unbounded<{ ID: bigint }>()
    const responses = yield* Stream.toQueue(
      etcd.stream("LeaseKeepAlive", Stream.fromQueue(requests), metadata),
      { capacity: 1 }
    )
    const renew = Effect.andThen(Queue.offer(requests, { ID }), Queue.take(responses))
    const read = etcd.call("LeaseLeases", {}, metadata)

    for (minutes of [0, 50, 100]) assert.strictEqual((yield* renew).TTL, 600)
    yield* read
    minutes = 200
    assert.include((yield* Effect.flip(read)).message, "invalid auth token")
    assert.strictEqual((yield* renew).TTL, 600)
    yield* etcd.call("UserChangePassword", { name: "root", password: "other" }, yield* login)
    assert.propertyVal(yield* Effect.flip(renew), "message", "etcdserver: invalid auth token")
  })
)

// Only Linux has further loopback addresses by default.
it.live.runIf(process.platform === "linux")("a login overtakes the many of another address", () =>
  Effect.gen(function* () {
    const { url } = yield* start
    const signal = yield* Effect.abortSignal
    const statuses: Array<number | undefined> = []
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
    yield* Effect.promise(() => Promise.race(Array.from({ length: 150 }, () => login("127.0.0.2", "wrong"))))
    yield* Effect.promise(() => login("127.0.0.1", root.password))
    assert.include(statuses, 200)
    assert.notInclude(statuses, 503)
    assert.isBelow(statuses.length, 100)
  })
)
