/**
 * Tests TLS between nodes: which certificates a node accepts, and that both ends learn the reason for a
 * refusal.
 *
 * The certificates, transports and sockets are real, but no Raft runs on them. `Sites.start` opens a node
 * that records the messages that it receives and the lines that it logs, and `awaitLogLine` waits for such a
 * line. Where a real node would not start with a certificate, the caller is a bare TLS client (`dialTls`). It
 * sends `encodeHello()`, the opening of the peer protocol, in which it claims to be node b.
 *
 * `Authority` is a CA for tests. A node trusts only the root CA of its own certificate, unless a test appends
 * another to its `caFile`.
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
  encodeHello,
  awaitLogLine,
  numberedMessage,
  openNode,
  serveRaw
} from "../support/Peers.ts"
import * as Sites from "../support/Sites.ts"

const authority = new Authority()
const otherAuthority = new Authority("another authority")

/** Creates a temporary directory with valid TLS files for node a: `a.crt`, `a.key` and `a.ca.crt`. */
const makeFilesOfA = Effect.map(temporaryDirectory, (directory) => ({
  directory,
  tls: authority.issue(directory, { name: "a" })
}))

const hourMillis = 3_600_000
/** The default of the transport's option `handshakeTimeout`. */
const handshakeTimeoutMillis = 5000

/**
 * A node warns that it cannot reach a peer only after `idleTimeout`, because the peer may just be restarting.
 * This option makes it warn almost immediately.
 */
const warnSoon = { idleTimeout: 1 }

/** The header of a TLS record: a handshake (0x16), the version 3.1, and a length of 512 bytes. */
const tlsRecordHeader = [0x16, 3, 1, 2, 0]

describe("two nodes with certificates", () => {
  it.live("exchange messages over TLS 1.3", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      const nodeA = yield* Sites.start("a", { tls })
      const nodeB = yield* Sites.start("b", {
        tls: authority.issue(directory, { name: "b" }),
        peers: { a: nodeA.address }
      })
      nodeB.send(a, numberedMessage(1))
      assert.deepStrictEqual(yield* Queue.take(nodeA.received), numberedMessage(1))
      nodeA.send(b, numberedMessage(2))
      assert.deepStrictEqual(yield* Queue.take(nodeB.received), numberedMessage(2))

      // A node does not expose its sockets, so we ask a connection of our own for the version.
      const caller = yield* dialTls(nodeA.address, tls)
      assert.strictEqual(caller.socket.getProtocol(), "TLSv1.3")
    })
  )

  it.live("connect if the node id is only the common name, or only one of several DNS names", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      const nodeA = yield* Sites.start("a", { tls })
      for (const names of [
        { name: "b", dnsNames: [] },
        { name: "some.host", dnsNames: ["b", "some.host"] }
      ]) {
        const nodeB = yield* Sites.start("b", {
          tls: authority.issue(directory, names),
          peers: { a: nodeA.address }
        })
        nodeB.send(a, numberedMessage(1))
        assert.deepStrictEqual(yield* Queue.take(nodeA.received), numberedMessage(1))
        // Disconnect this node b, because the next round starts another with the same id.
        yield* nodeB.setPeers(new Map())
      }
    })
  )
})

describe("a caller", () => {
  // `issue` writes the files of the caller, node b. `reason` must appear in the logs of both nodes.
  const callers = [
    {
      name: "with an expired certificate",
      issue: (directory: string) =>
        authority.issue(directory, { name: "b", fromMillis: -2 * hourMillis, toMillis: -hourMillis }),
      reason: /its certificate \(OU=node, CN=b, DNS:b.*\) has expired \(it was valid until /
    },
    {
      name: "with a certificate that is not valid yet",
      issue: (directory: string) =>
        authority.issue(directory, { name: "b", fromMillis: hourMillis, toMillis: 2 * hourMillis }),
      reason: /CN=b.* is not valid yet \(it becomes valid on /
    },
    {
      name: "whose intermediate CA has expired",
      issue: (directory: string) =>
        new Authority("old", authority, { fromMillis: -2 * hourMillis, toMillis: -hourMillis }).issue(
          directory,
          { name: "b" }
        ),
      reason: /CN=b.* has a CA in its chain that has expired/
    },
    {
      name: "whose intermediate CA is not valid yet",
      issue: (directory: string) =>
        new Authority("early", authority, { fromMillis: hourMillis }).issue(directory, { name: "b" }),
      reason: /CN=b.* has a CA in its chain that is not valid yet/
    },
    {
      name: "with a certificate from another CA",
      issue: (directory: string) => {
        const files = otherAuthority.issue(directory, { name: "b" })
        // Node b trusts a's CA too, so that it is a that refuses.
        NodeFs.appendFileSync(files.caFile, authority.pem)
        return files
      },
      reason: /CN=b.* is signed by an authority that this end does not trust: CN=another authority/
    }
  ]
  // These tests use `it.effect`, so that node b starts even with an expired certificate: it checks its own
  // certificate with the `TestClock`, which is in 1970. OpenSSL checks the other end's with the real time.
  for (const { issue, name, reason } of callers) {
    it.effect(`${name} is refused, and both nodes log the reason`, () =>
      Effect.gen(function* () {
        const { directory, tls } = yield* makeFilesOfA
        const nodeA = yield* Sites.start("a", { tls })
        const nodeB = yield* Sites.start("b", { tls: issue(directory), peers: { a: nodeA.address } })
        const lineOfA = yield* awaitLogLine(nodeA.lines, /^Warn: Refused a connection from 127/)
        assert.match(lineOfA, reason)
        const lineOfB = yield* awaitLogLine(
          nodeB.lines,
          /^Warn: a at 127\.0\.0\.1:\d+ refuses this node: the dialling node is not trusted/
        )
        assert.match(lineOfB, reason)
        assert.strictEqual(Queue.sizeUnsafe(nodeA.received), 0)
      })
    )
  }

  it.live("without a certificate is refused, and is told why", () =>
    Effect.gen(function* () {
      const { tls } = yield* makeFilesOfA
      const nodeA = yield* Sites.start("a", { tls })
      const caller = yield* dialTls(nodeA.address)
      caller.socket.write(encodeHello())
      assert.match((yield* caller.closed).toString("latin1"), /is not trusted: it presented no certificate/)
      yield* awaitLogLine(nodeA.lines, /Warn: Refused .*it presented no certificate/)
    })
  )

  it.live("with a certificate for servers only is refused, and is told why", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      const nodeA = yield* Sites.start("a", { tls })
      const forServers = authority.issue(directory, { name: "b", usages: ["serverAuth"] })
      const caller = yield* dialTls(nodeA.address, forServers)
      caller.socket.write(encodeHello())
      assert.match((yield* caller.closed).toString("latin1"), /it needs both clientAuth and serverAuth/)
    })
  )

  it.live("with the certificate of another node is refused, and is told why", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      const nodeA = yield* Sites.start("a", { tls })
      const caller = yield* dialTls(nodeA.address, authority.issue(directory, { name: "c" }))
      caller.socket.write(encodeHello())
      const reason =
        /claims to be node b, but its certificate is not for node b: it names OU=node, CN=c, DNS:c/
      assert.match((yield* caller.closed).toString("latin1"), reason)
      assert.match(yield* awaitLogLine(nodeA.lines, /Warn: Refused/), reason)
    })
  )

  it.live("is refused if the name in its certificate differs from its node id only in case", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      const nodeA = yield* Sites.start("a", { tls })
      const caller = yield* dialTls(nodeA.address, authority.issue(directory, { name: "B" }))
      caller.socket.write(encodeHello())
      yield* caller.closed
      yield* awaitLogLine(nodeA.lines, /Warn: Refused .*not for node b: it names OU=node, CN=B/)
    })
  )

  it.live("is refused if its certificate matches its node id only through a wildcard", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      const nodeA = yield* Sites.start("a", { tls })
      const files = authority.issue(directory, { name: "wild", dnsNames: ["*.example"] })
      const caller = yield* dialTls(nodeA.address, files)
      caller.socket.write(encodeHello({ from: NodeId.make("b.example") }))
      yield* caller.closed
      yield* awaitLogLine(nodeA.lines, /Warn: Refused .*not for node b\.example/)
    })
  )
})

describe("a node that is dialled", () => {
  it.live("is rejected if it has the certificate of another node, and both nodes log the reason", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      const nodeA = yield* Sites.start("a", { tls })
      // Node b expects node c at a's address.
      const nodeB = yield* Sites.start("b", {
        tls: authority.issue(directory, { name: "b" }),
        peers: { c: nodeA.address }
      })
      const reason = /its certificate is not for node c: it names OU=node, CN=a/
      assert.match(
        yield* awaitLogLine(nodeB.lines, /^Warn: The node that answers for c at 127.* is not trusted/),
        reason
      )
      assert.match(
        yield* awaitLogLine(nodeA.lines, /^Warn: Refused .*node b dialled node c and does not trust/),
        reason
      )
    })
  )

  it.live("is rejected if the caller does not trust its CA, and both nodes log the reason", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      // Node a trusts b's CA, but b does not trust a's.
      NodeFs.appendFileSync(tls.caFile, otherAuthority.pem)
      const nodeA = yield* Sites.start("a", { tls })
      const nodeB = yield* Sites.start("b", {
        tls: otherAuthority.issue(directory, { name: "b" }),
        peers: { a: nodeA.address }
      })
      const reason = /is signed by an authority that this end does not trust: CN=test authority/
      assert.match(
        yield* awaitLogLine(nodeB.lines, /^Warn: The node that answers for a at .* is not trusted/),
        reason
      )
      assert.match(yield* awaitLogLine(nodeA.lines, /^Warn: Refused /), reason)
    })
  )
})

describe("one end with TLS and one without", () => {
  it.live("a caller without TLS is refused by a node with certificates, and both log the reason", () =>
    Effect.gen(function* () {
      const { tls } = yield* makeFilesOfA
      const nodeA = yield* Sites.start("a", { tls })
      const nodeB = yield* Sites.start("b", { peers: { a: nodeA.address } })
      const reason = /it does not use TLS, but this end requires it/
      assert.match(yield* awaitLogLine(nodeA.lines, /^Warn: Refused a connection from 127/), reason)
      assert.match(yield* awaitLogLine(nodeB.lines, /^Warn: a at .* refuses this node/), reason)
    })
  )

  it.live("a caller with TLS is disconnected by a node without it, and both log the reason", () =>
    Effect.gen(function* () {
      const { tls } = yield* makeFilesOfA
      const nodeB = yield* Sites.start("b")
      const { layer, lines } = yield* captureLog
      const transport = yield* TcpTransport.make({ ...anyPort, tls, ...warnSoon }).pipe(Effect.provide(layer))
      yield* openNode(transport, a, { b: nodeB.address }).pipe(Effect.provide(layer))
      yield* awaitLogLine(
        nodeB.lines,
        /^Warn: Closed a connection .*the beginning of a TLS connection, but this end does not use TLS/
      )
      yield* awaitLogLine(lines, /^Warn: No connection with b at .*: the other end does not use TLS/)
    })
  )

  it.live(
    "a plain HTTP request to a node with TLS gets only the preamble, and the log quotes its first bytes",
    () =>
      Effect.gen(function* () {
        const { tls } = yield* makeFilesOfA
        const nodeA = yield* Sites.start("a", { tls })
        const caller = yield* dialRaw(nodeA.address, Buffer.from("GET / HTTP/1.1\r\n\r\n"))
        // The preamble is what each end sends first: the name of the peer protocol, and its version.
        assert.strictEqual((yield* caller.closed).toString("latin1"), "ERAFT\0\x02")
        yield* awaitLogLine(nodeA.lines, /^Warn: Closed .*"GET .*as its first bytes/)
      })
  )
})

describe("a node without TLS", () => {
  it.live("listens for other hosts only if `insecure` is set", () =>
    Effect.gen(function* () {
      const refused = yield* Effect.flip(TcpTransport.make({ listen: "0.0.0.0:0" }))
      assert.match(refused.message, /Cannot listen for peers at 0\.0\.0\.0:0: .*insecure: true/)
      yield* TcpTransport.make({ listen: "0.0.0.0:0", insecure: true })
    })
  )

  it.live("does not dial a peer on another host by default, and logs why", () =>
    Effect.gen(function* () {
      const { layer, lines } = yield* captureLog
      const transport = yield* TcpTransport.make({ ...anyPort, ...warnSoon }).pipe(Effect.provide(layer))
      yield* openNode(transport, a, { b: "db-1.example:7001" }).pipe(Effect.provide(layer))
      yield* awaitLogLine(
        lines,
        /^Warn: No connection with b at db-1\.example:7001: db-1\.example is outside this host/
      )
    })
  )
})

describe("a TLS handshake that stalls", () => {
  it.effect("is closed by the listening node after the timeout, however much the caller has sent", () =>
    Effect.gen(function* () {
      const { tls } = yield* makeFilesOfA
      const nodeA = yield* Sites.start("a", { tls })
      // The callers send nothing, the first byte of TLS, and the beginning of a ClientHello.
      const beginnings = [Buffer.alloc(0), Buffer.from([0x16]), Buffer.from([...tlsRecordHeader, 1, 0])]
      const callers = yield* Effect.forEach(beginnings, (bytes) => dialRaw(nodeA.address, bytes))
      // Connections are accepted in order. So once a fourth caller has been refused, for not using TLS, the
      // timeouts of the first three are running.
      yield* Effect.flatMap(dialRaw(nodeA.address, encodeHello()), ({ closed }) => closed)

      yield* TestClock.adjust(handshakeTimeoutMillis)
      yield* Effect.forEach(callers, ({ closed }) => closed)
      yield* awaitLogLine(
        nodeA.lines,
        /Warn: No TLS connection with .*did not complete the handshake in 5000 ms/
      )
    })
  )

  it.effect("is closed by the dialling node after the timeout, and that node dials again", () =>
    Effect.gen(function* () {
      const { tls } = yield* makeFilesOfA
      // The server at b's address accepts connections, and never sends anything.
      const connections = yield* Queue.dropping<{ readonly closed: Effect.Effect<Buffer> }>(10)
      const address = yield* serveRaw((peer) => Queue.offerUnsafe(connections, peer))
      yield* Sites.start("a", { tls, peers: { b: address } })
      const { closed } = yield* Queue.take(connections)

      yield* TestClock.adjust(handshakeTimeoutMillis)
      yield* closed

      // This is longer than the delay after a first failed dial.
      yield* TestClock.adjust(100)
      yield* Queue.take(connections)
    })
  )
})

describe("closing a node", () => {
  it.live(
    "leaves no socket or server open, whether its connections were established, rejected or stalled",
    () =>
      Effect.gen(function* () {
        const sockets = () => process.getActiveResourcesInfo().filter((name) => /^(TCP|TLS)/.test(name))
        const awaitNoSockets = Effect.gen(function* () {
          while (sockets().length > 0) yield* Effect.sleep(10)
        })
        // The sockets of earlier tests may still be closing.
        yield* awaitNoSockets

        yield* Effect.gen(function* () {
          const { directory, tls } = yield* makeFilesOfA
          // Node a dials z, which never answers. Node b dials a, and also dials c at a's address.
          const stuck = yield* serveRaw(({ socket }) => socket.pause())
          const nodeA = yield* Sites.start("a", { tls, peers: { z: stuck } })
          const nodeB = yield* Sites.start("b", {
            tls: authority.issue(directory, { name: "b" }),
            peers: { a: nodeA.address, c: nodeA.address }
          })
          // Wait until b is connected to a, and has rejected a's certificate as that of c.
          nodeB.send(a, numberedMessage(1))
          yield* Queue.take(nodeA.received)
          yield* awaitLogLine(nodeB.lines, /not trusted/)
          // One more caller stalls in the middle of its TLS handshake.
          yield* dialRaw(nodeA.address, Buffer.from(tlsRecordHeader))
          assert.isAbove(sockets().length, 0)
        }).pipe(Effect.scoped)

        // Closing the scope has closed the nodes. If a socket were left, this would wait until the test times
        // out.
        yield* awaitNoSockets
      })
  )
})
