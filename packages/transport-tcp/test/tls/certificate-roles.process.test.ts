/**
 * Tests that a client cannot pass for a node, even if its certificate has a node's name and the right CA.
 *
 * A certificate's _role_ is its organizational unit: `node`, or one of the roles for clients (`reader`,
 * `writer`, `operator`). `Sites.start` opens a node's real transport without Raft. `dialTls` is a bare TLS
 * client, and with `encodeHello()` it claims to be node b.
 */
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import { ReloadRequested } from "../../src/internal/tls/Credentials.ts"
import { dialTls } from "../support/DialTls.ts"
import { a, b, encodeHello, awaitLogLine, numberedMessage } from "../support/Peers.ts"
import * as Sites from "../support/Sites.ts"

const authority = new Authority()

describe("a node", () => {
  for (const role of ["monitor", "reader", "writer", "operator"]) {
    for (const ownRole of ["node", null]) {
      const ownRoleText = ownRole === null ? "no role" : `the role ${ownRole}`
      it.live(`with ${ownRoleText} refuses a caller that has a node's name but the role ${role}`, () =>
        Effect.gen(function* () {
          const directory = yield* temporaryDirectory
          const tls = authority.issue(directory, { name: "a", role: ownRole })
          const nodeA = yield* Sites.start("a", { tls, insecure: ownRole === null })
          const caller = yield* dialTls(nodeA.address, authority.issue(directory, { name: "b", role }))
          caller.socket.write(encodeHello())
          const reason = new RegExp(`has the role ${role}, which is not for nodes`)
          assert.match((yield* caller.closed).toString("latin1"), reason)
          yield* awaitLogLine(nodeA.lines, reason)
          assert.strictEqual(Queue.sizeUnsafe(nodeA.received), 0)
        })
      )
    }
  }

  it.live(
    "with the role node refuses a caller without a role, but accepts the same name with the role node",
    () =>
      Effect.gen(function* () {
        const directory = yield* temporaryDirectory
        const nodeA = yield* Sites.start("a", {
          tls: authority.issue(directory, { name: "a", role: "node" })
        })
        const caller = yield* dialTls(nodeA.address, authority.issue(directory, { name: "b", role: null }))
        caller.socket.write(encodeHello())
        assert.match((yield* caller.closed).toString("latin1"), /has no role, and this end requires one/)

        const nodeB = yield* Sites.start("b", {
          tls: authority.issue(directory, { name: "b", role: "node" }),
          peers: { a: nodeA.address }
        })
        nodeB.send(a, numberedMessage(1))
        assert.deepStrictEqual(yield* Queue.take(nodeA.received), numberedMessage(1))
      })
  )

  it.live("does not start with the certificate of a client", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const tls = authority.issue(directory, { name: "a", role: "operator" })
      const error = yield* Effect.flip(Sites.start("a", { tls }))
      assert.match(error.message, /a\.crt has the role operator, which is for clients/)
    })
  )
})

// These are the steps of "Certificates without a role" in docs/guides/operate/tls.md.
it.live("two nodes stay connected while they get roles, and then one restarts without insecure", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    /** Starts a node without a role. `giveRole` renews its certificate, and waits until it is in use. */
    const startWithoutRole = Effect.fnUntraced(function* (name: string, peers: Record<string, string>) {
      const tls = authority.issue(directory, { name, role: null })
      const reloads = yield* Queue.unbounded<void>()
      const site = yield* Sites.start(name, { tls, insecure: true, peers }).pipe(
        Effect.provideService(ReloadRequested, Queue.take(reloads))
      )
      const giveRole = Effect.gen(function* () {
        authority.issue(directory, { name, role: "node" })
        yield* Queue.offer(reloads, undefined)
        yield* awaitLogLine(site.lines, /New connections use the renewed certificate \(OU=node/)
      })
      return { ...site, giveRole, tls }
    })
    const nodeA = yield* startWithoutRole("a", {})
    const peers = { a: nodeA.address }
    const scopeOfB = yield* Scope.fork(yield* Effect.scope)
    const nodeB = yield* Scope.provide(startWithoutRole("b", peers), scopeOfB)
    const exchange = Effect.fnUntraced(function* (other: Pick<typeof nodeB, "received" | "send">, n: number) {
      other.send(a, numberedMessage(n))
      assert.deepStrictEqual(yield* Queue.take(nodeA.received), numberedMessage(n))
      nodeA.send(b, numberedMessage(n))
      assert.deepStrictEqual(yield* Queue.take(other.received), numberedMessage(n))
    })
    yield* exchange(nodeB, 1)

    yield* nodeA.giveRole
    yield* exchange(nodeB, 2)
    yield* nodeB.giveRole
    yield* exchange(nodeB, 3)

    yield* Scope.close(scopeOfB, Exit.void)
    yield* exchange(yield* Sites.start("b", { tls: nodeB.tls, peers }), 4)
  })
)
