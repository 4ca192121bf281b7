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
import * as Queue from "effect/Queue"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import { dialTls } from "../support/DialTls.ts"
import { a, encodeHello, awaitLogLine, numberedMessage } from "../support/Peers.ts"
import * as Sites from "../support/Sites.ts"

const authority = new Authority()

describe("a node", () => {
  for (const role of ["monitor", "reader", "writer", "operator"]) {
    for (const ownRole of ["node", undefined]) {
      const ownRoleText = ownRole === undefined ? "no role" : `the role ${ownRole}`
      it.live(`with ${ownRoleText} refuses a caller that has a node's name but the role ${role}`, () =>
        Effect.gen(function* () {
          const directory = yield* temporaryDirectory
          const tls = authority.issue(directory, {
            name: "a",
            ...(ownRole === undefined ? {} : { role: ownRole })
          })
          const nodeA = yield* Sites.start("a", { tls })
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
        const caller = yield* dialTls(nodeA.address, authority.issue(directory, { name: "b" }))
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
