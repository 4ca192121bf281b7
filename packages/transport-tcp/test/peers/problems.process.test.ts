/**
 * What a node reports as a _problem_ when it cannot stay connected to a peer, and when that problem is over.
 *
 * A problem has a `text` for the node's status, and may have a more detailed `logText`. Anybody who may read
 * the status sees the `text`, so it must not quote an unauthenticated process at the peer's address. The
 * sockets are real, and the node's list of problems is replaced by a queue.
 */
import { Problems } from "@effect-raft/core/unstable"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Schedule from "effect/Schedule"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import { a, encodeAccept, anyPort, b, openNode, quietly, serveRaw } from "../support/Peers.ts"

/** Words that an attacker at the peer's address would like operators to read in the status. */
const attackerText = "call-555"

/**
 * Opens the node `a`, which dials its peer `b` at `address`, and waits for its first problem. A peer that is
 * merely unreachable becomes a problem only after `idleTimeout`, so that is short by default.
 */
const awaitFirstProblem = Effect.fnUntraced(function* (
  address: string,
  options: Partial<TcpTransport.Options> = {}
) {
  const problems = yield* Queue.unbounded<Problems.Problem>()
  const transport = yield* TcpTransport.make({ ...anyPort, idleTimeout: 50, ...options })
  const node = yield* Effect.provideService(openNode(transport, a, { b: address }), Problems.Current, {
    add: (problem) => Queue.offerUnsafe(problems, problem),
    current: () => [],
    withoutCpuWait: (millis) => millis
  })
  return { node, problem: yield* Queue.take(problems), transport }
})

/** The address of a port that was open a moment ago, and is now closed. */
const unusedAddress = Effect.scoped(Effect.map(TcpTransport.make(anyPort), ({ address }) => address))

it.live("an unreachable peer is a problem until it connects", () =>
  Effect.gen(function* () {
    const { problem, transport } = yield* awaitFirstProblem(yield* unusedAddress, { idleTimeout: 500 })
    assert.match(problem.text, /^No connection with b at 127\.0\.0\.1:\d+: .*ECONNREFUSED/)
    assert.isFalse(problem.isOver!())

    // `b` starts at another address, and dials `a`.
    yield* openNode(yield* TcpTransport.make(anyPort), b, { a: transport.address })
    yield* Effect.repeat(Effect.sync(problem.isOver!), {
      until: (isOver) => isOver,
      schedule: Schedule.spaced(5)
    })
  }).pipe(quietly)
)

it.live("the problem of an unreachable peer is over when that peer is removed", () =>
  Effect.gen(function* () {
    const { node, problem } = yield* awaitFirstProblem(yield* unusedAddress)
    yield* node.setPeers(new Map())
    assert.isTrue(problem.isOver!())
  }).pipe(quietly)
)

const { peerProtocol } = Preamble

it.live("a peer whose connection breaks more than three times in a minute is a problem", () =>
  Effect.gen(function* () {
    // The peer accepts each handshake, and closes the connection at once.
    const acceptance = Buffer.concat([Preamble.encode(peerProtocol), encodeAccept({})])
    const address = yield* serveRaw(({ socket }) => socket.once("data", () => socket.end(acceptance)))
    // The long timeout keeps the gaps between the connections from being reported first.
    const { problem } = yield* awaitFirstProblem(address, { idleTimeout: "1 minute" })
    assert.match(problem.text, /^The connection with b at .* has broken 4 times in a minute/)
  }).pipe(quietly)
)

const untrustedAnswers = [
  {
    what: "an answer in another protocol",
    bytes: Buffer.from(`${attackerText} all is well\n`.repeat(5)),
    reason: "another program answers at that address"
  },
  {
    what: "a refusal",
    bytes: Buffer.concat([Preamble.encode(peerProtocol), Preamble.encodeRefuse(peerProtocol, attackerText)]),
    reason: "it refuses this node, and the log says why"
  }
]

for (const { bytes, reason, what } of untrustedAnswers)
  it.live(`the problem does not quote ${what} from an unauthenticated process at the peer's address`, () =>
    Effect.gen(function* () {
      const address = yield* serveRaw(({ socket }) => socket.write(bytes))
      const { problem } = yield* awaitFirstProblem(address)
      assert.strictEqual(problem.text, `No connection with b at ${address}: ${reason}`)
    }).pipe(quietly)
  )

const clusterCa = new Authority()
const attackerCa = new Authority(attackerText)

const rejectedCertificates = [
  {
    what: "from an untrusted CA",
    issuer: attackerCa,
    reason: /: its certificate, or one in its chain, is signed by an authority that this end does not trust$/
  },
  {
    what: "for another node",
    issuer: clusterCa,
    reason: /: its certificate, or one in its chain, is not accepted for that node, and the log says why$/
  }
]

for (const { issuer, reason, what } of rejectedCertificates)
  it.live(`the problem says why a certificate ${what} is rejected, but only the log quotes its names`, () =>
    Effect.gen(function* () {
      const attackerTls = issuer.issue(yield* temporaryDirectory, { name: attackerText })
      const attacker = yield* TcpTransport.make({ ...anyPort, tls: attackerTls })
      const tls = clusterCa.issue(yield* temporaryDirectory, { name: "a" })
      const { problem } = yield* awaitFirstProblem(attacker.address, { tls })
      assert.match(problem.text, reason)
      assert.notInclude(problem.text, attackerText)
      assert.include(problem.logText, attackerText)
    }).pipe(quietly)
  )
