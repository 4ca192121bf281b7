/**
 * Nodes with certificates: a node with the right one is accepted, and a refusal is reported on both sides.
 *
 * Tests with an expired certificate use `it.effect`: a node checks its own certificate with its clock, which
 * is in 1970 there, while OpenSSL uses the real time.
 */
import * as NodeFs from "node:fs"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as TestClock from "effect/testing/TestClock"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import { dialTls } from "../support/DialTls.ts"
import {
  a,
  anyPort,
  b,
  captureLog,
  dialRaw,
  hello,
  logged,
  message,
  openNode,
  serveRaw
} from "../support/Peers.ts"
import * as Sites from "../support/Sites.ts"

const authority = new Authority()
const otherAuthority = new Authority("another authority")

/** Valid files for node a. */
const good = Effect.map(temporaryDirectory, (directory) => ({
  directory,
  tls: authority.issue(directory, { name: "a" })
}))

const hourMillis = 3_600_000

describe("two nodes with certificates", () => {
  it.live("exchange messages over TLS 1.3", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const other = yield* Sites.start("b", {
        tls: authority.issue(directory, { name: "b" }),
        peers: { a: one.address }
      })
      other.send(a, message(1))
      assert.deepStrictEqual(yield* Queue.take(one.received), message(1))
      one.send(b, message(2))
      assert.deepStrictEqual(yield* Queue.take(other.received), message(2))
      const caller = yield* dialTls(one.address, tls)
      assert.strictEqual(caller.socket.getProtocol(), "TLSv1.3")
    })
  )

  it.live("may have their node id as the common name alone, or as one of several DNS names", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      for (const wanted of [
        { name: "b", dnsNames: [] },
        { name: "some.host", dnsNames: ["b", "some.host"] }
      ]) {
        const other = yield* Sites.start("b", {
          tls: authority.issue(directory, wanted),
          peers: { a: one.address }
        })
        other.send(a, message(1))
        assert.deepStrictEqual(yield* Queue.take(one.received), message(1))
        yield* other.setPeers(new Map())
      }
    })
  )
})

describe("a caller", () => {
  const callers = [
    {
      name: "with an expired certificate",
      issue: (directory: string) =>
        authority.issue(directory, { name: "b", fromMillis: -2 * hourMillis, toMillis: -hourMillis }),
      reason: /its certificate \(CN=b, DNS:b.*\) has expired \(it was valid until /
    },
    {
      name: "with a certificate that is not valid yet",
      issue: (directory: string) =>
        authority.issue(directory, { name: "b", fromMillis: hourMillis, toMillis: 2 * hourMillis }),
      reason: /CN=b.* is not valid yet \(it becomes valid on /
    },
    {
      name: "whose authority has expired",
      issue: (directory: string) =>
        new Authority("old", authority, { fromMillis: -2 * hourMillis, toMillis: -hourMillis }).issue(
          directory,
          { name: "b" }
        ),
      reason: /CN=b.* has a CA in its chain that has expired/
    },
    {
      name: "whose authority is not valid yet",
      issue: (directory: string) =>
        new Authority("early", authority, { fromMillis: hourMillis }).issue(directory, { name: "b" }),
      reason: /CN=b.* has a CA in its chain that is not valid yet/
    },
    {
      name: "with a certificate of another authority",
      issue: (directory: string) => {
        const files = otherAuthority.issue(directory, { name: "b" })
        NodeFs.appendFileSync(files.caFile, authority.pem)
        return files
      },
      reason: /CN=b.* is signed by an authority that this end does not trust: CN=another authority/
    }
  ]
  for (const { issue, name, reason } of callers) {
    it.effect(`${name} is refused, and both nodes log the reason`, () =>
      Effect.gen(function* () {
        const { directory, tls } = yield* good
        const one = yield* Sites.start("a", { tls })
        const other = yield* Sites.start("b", { tls: issue(directory), peers: { a: one.address } })
        const here = yield* logged(one.lines, /^Warn: Refused a connection from 127/)
        assert.match(here, reason)
        const there = yield* logged(
          other.lines,
          /^Warn: a at 127\.0\.0\.1:\d+ refuses this node: the dialling node is not trusted/
        )
        assert.match(there, reason)
        assert.strictEqual(Queue.sizeUnsafe(one.received), 0)
      })
    )
  }

  it.live("without a certificate is refused with the reason", () =>
    Effect.gen(function* () {
      const { tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const caller = yield* dialTls(one.address)
      caller.socket.write(hello())
      assert.match((yield* caller.received).toString("latin1"), /is not trusted: it presented no certificate/)
      yield* logged(one.lines, /Warn: Refused .*it presented no certificate/)
    })
  )

  it.live("with a certificate for servers only is refused with the reason", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const forServers = authority.issue(directory, { name: "b", usages: ["serverAuth"] })
      const caller = yield* dialTls(one.address, forServers)
      caller.socket.write(hello())
      assert.match((yield* caller.received).toString("latin1"), /it needs both clientAuth and serverAuth/)
    })
  )

  it.live("with the certificate of another node is refused with the reason", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const caller = yield* dialTls(one.address, authority.issue(directory, { name: "c" }))
      caller.socket.write(hello())
      const reason = /claims to be node b, but its certificate is not for node b: it names CN=c, DNS:c/
      assert.match((yield* caller.received).toString("latin1"), reason)
      assert.match(yield* logged(one.lines, /Warn: Refused/), reason)
    })
  )

  it.live("with a certificate that differs from its node id only in case is refused", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const caller = yield* dialTls(one.address, authority.issue(directory, { name: "B" }))
      caller.socket.write(hello())
      yield* caller.received
      yield* logged(one.lines, /Warn: Refused .*not for node b: it names CN=B/)
    })
  )

  it.live("with a wildcard certificate is refused", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const files = authority.issue(directory, { name: "wild", dnsNames: ["*.example"] })
      const caller = yield* dialTls(one.address, files)
      caller.socket.write(hello({ from: NodeId.make("b.example") }))
      yield* caller.received
      yield* logged(one.lines, /Warn: Refused .*not for node b\.example/)
    })
  )
})

describe("a node that answers", () => {
  it.live("with the certificate of another node is rejected, and both nodes log the reason", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const other = yield* Sites.start("b", {
        tls: authority.issue(directory, { name: "b" }),
        peers: { c: one.address }
      })
      const reason = /its certificate is not for node c: it names CN=a/
      assert.match(
        yield* logged(other.lines, /^Warn: The node that answers for c at 127.* is not trusted/),
        reason
      )
      assert.match(
        yield* logged(one.lines, /^Warn: Refused .*node b dialled node c and does not trust/),
        reason
      )
    })
  )

  it.live("with a certificate of an unknown authority is rejected, and both nodes log the reason", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* good
      NodeFs.appendFileSync(tls.caFile, otherAuthority.pem)
      const one = yield* Sites.start("a", { tls })
      const other = yield* Sites.start("b", {
        tls: otherAuthority.issue(directory, { name: "b" }),
        peers: { a: one.address }
      })
      const reason = /is signed by an authority that this end does not trust: CN=test authority/
      assert.match(
        yield* logged(other.lines, /^Warn: The node that answers for a at .* is not trusted/),
        reason
      )
      assert.match(yield* logged(one.lines, /^Warn: Refused /), reason)
    })
  )
})

describe("one end with TLS and one without", () => {
  it.live("a caller without TLS is refused by a node with certificates, and both log the reason", () =>
    Effect.gen(function* () {
      const { tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const other = yield* Sites.start("b", { peers: { a: one.address } })
      const reason = /it does not use TLS, but this end requires it/
      assert.match(yield* logged(one.lines, /^Warn: Refused a connection from 127/), reason)
      assert.match(yield* logged(other.lines, /^Warn: a at .* refuses this node/), reason)
    })
  )

  it.live("a caller with TLS is disconnected by a node without it, and both log the reason", () =>
    Effect.gen(function* () {
      const { tls } = yield* good
      const one = yield* Sites.start("b")
      // A node warns about a missing peer only after a while.
      const { layer, lines } = yield* captureLog
      const site = yield* TcpTransport.make({ ...anyPort, tls, idleTimeout: 1 }).pipe(Effect.provide(layer))
      yield* openNode(site, a, { b: one.address }).pipe(Effect.provide(layer))
      yield* logged(
        one.lines,
        /^Warn: Closed a connection .*the beginning of a TLS connection, but this end does not use TLS/
      )
      yield* logged(lines, /^Warn: No connection with b at .*: the other end does not use TLS/)
    })
  )

  it.live("another process without TLS is reported as such", () =>
    Effect.gen(function* () {
      const { tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const caller = yield* dialRaw(one.address, Buffer.from("GET / HTTP/1.1\r\n\r\n"))
      assert.strictEqual((yield* caller.closed).toString("latin1"), "ERAFT\0\x02")
      yield* logged(one.lines, /^Warn: Closed .*"GET .*as its first bytes/)
    })
  )

  it.live("unencrypted connections to other machines must be allowed explicitly", () =>
    Effect.gen(function* () {
      const refused = yield* Effect.flip(TcpTransport.make({ listen: "0.0.0.0:0" }))
      assert.match(refused.message, /Cannot listen for peers at 0\.0\.0\.0:0: .*insecure: true/)
      yield* TcpTransport.make({ listen: "0.0.0.0:0", insecure: true })
      const { layer, lines } = yield* captureLog
      const site = yield* TcpTransport.make({ ...anyPort, idleTimeout: 1 }).pipe(Effect.provide(layer))
      yield* openNode(site, a, { b: "db-1.example:7001" }).pipe(Effect.provide(layer))
      yield* logged(
        lines,
        /^Warn: No connection with b at db-1\.example:7001: db-1\.example is outside this host/
      )
    })
  )
})

describe("an incomplete handshake", () => {
  it.effect("is ended by the listener, after no byte, one byte, or half of TLS", () =>
    Effect.gen(function* () {
      const { tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const beginnings = [Buffer.alloc(0), Buffer.from([0x16]), Buffer.from([0x16, 3, 1, 2, 0, 1, 0])]
      const callers = yield* Effect.forEach(beginnings, (bytes) => dialRaw(one.address, bytes))
      // A fourth caller is refused with a reason, so the others were accepted before.
      yield* Effect.flatMap(dialRaw(one.address, hello()), ({ closed }) => closed)
      yield* TestClock.adjust(5000)
      yield* Effect.forEach(callers, ({ closed }) => closed)
      yield* logged(one.lines, /Warn: No TLS connection with .*did not complete the handshake in 5000 ms/)
    })
  )

  it.effect("is ended by the dialling node", () =>
    Effect.gen(function* () {
      const { tls } = yield* good
      const dialled = yield* Queue.dropping<{ readonly closed: Effect.Effect<Buffer> }>(10)
      const address = yield* serveRaw((peer) => Queue.offerUnsafe(dialled, peer))
      yield* Sites.start("a", { tls, peers: { b: address } })
      const { closed } = yield* Queue.take(dialled)
      yield* TestClock.adjust(5000)
      yield* closed
      yield* TestClock.adjust(100)
      yield* Queue.take(dialled)
    })
  )
})

describe("closing a node", () => {
  it.live("leaves no socket and no server of open, refused and incomplete connections", () =>
    Effect.gen(function* () {
      const sockets = () => process.getActiveResourcesInfo().filter((name) => /^(TCP|TLS)/.test(name))
      const nothingOpen = Effect.gen(function* () {
        while (sockets().length > 0) yield* Effect.sleep(10)
      })
      yield* nothingOpen
      yield* Effect.gen(function* () {
        const { directory, tls } = yield* good
        const stuck = yield* serveRaw(({ socket }) => socket.pause())
        const one = yield* Sites.start("a", { tls, peers: { z: stuck } })
        const other = yield* Sites.start("b", {
          tls: authority.issue(directory, { name: "b" }),
          peers: { a: one.address, c: one.address }
        })
        other.send(a, message(1))
        yield* Queue.take(one.received)
        yield* logged(other.lines, /not trusted/)
        yield* dialRaw(one.address, Buffer.from([0x16, 3, 1, 2, 0]))
        assert.isAbove(sockets().length, 0)
      }).pipe(Effect.scoped)
      yield* nothingOpen
    })
  )
})
