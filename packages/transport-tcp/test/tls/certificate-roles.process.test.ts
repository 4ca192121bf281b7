/**
 * Roles of certificates between nodes: a client cannot pass for a node, whatever the names in its
 * certificate.
 */
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import { dialTls } from "../support/DialTls.ts"
import { a, hello, logged, message } from "../support/Peers.ts"
import * as Sites from "../support/Sites.ts"

const authority = new Authority()

describe("a node", () => {
  for (const role of ["reader", "writer", "operator"]) {
    for (const own of ["node", undefined]) {
      it.live(`with ${own ?? "no role"} refuses a caller with another node's name and the role ${role}`, () =>
        Effect.gen(function* () {
          const directory = yield* temporaryDirectory
          const tls = authority.issue(directory, { name: "a", ...(own === undefined ? {} : { role: own }) })
          const one = yield* Sites.start("a", { tls })
          const caller = yield* dialTls(one.address, authority.issue(directory, { name: "b", role }))
          caller.socket.write(hello())
          const reason = new RegExp(`has the role ${role}, which is not for nodes`)
          assert.match((yield* caller.received).toString("latin1"), reason)
          yield* logged(one.lines, reason)
          assert.strictEqual(Queue.sizeUnsafe(one.received), 0)
        })
      )
    }
  }

  it.live("with the role node accepts another one, and refuses a certificate without a role", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const one = yield* Sites.start("a", { tls: authority.issue(directory, { name: "a", role: "node" }) })
      const caller = yield* dialTls(one.address, authority.issue(directory, { name: "b" }))
      caller.socket.write(hello())
      assert.match((yield* caller.received).toString("latin1"), /has no role, and this end requires one/)
      const other = yield* Sites.start("b", {
        tls: authority.issue(directory, { name: "b", role: "node" }),
        peers: { a: one.address }
      })
      other.send(a, message(1))
      assert.deepStrictEqual(yield* Queue.take(one.received), message(1))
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
