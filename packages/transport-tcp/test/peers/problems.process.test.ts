/** What a link reports to the node's list of problems, which must not have a stranger's words. */
import { Problems } from "@effect-raft/core/unstable"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Schedule from "effect/Schedule"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import { a, accept, anyPort, b, openNode, quietly, serveRaw } from "../support/Peers.ts"

/** Opens the node `a` with the peer `b`, and returns its first problem. */
const dial = Effect.fnUntraced(function* (address: string, options: Partial<TcpTransport.Options> = {}) {
  const problems = yield* Queue.unbounded<Problems.Problem>()
  const site = yield* TcpTransport.make({ ...anyPort, idleTimeout: 50, ...options })
  const node = yield* Effect.provideService(openNode(site, a, { b: address }), Problems.Current, {
    add: (problem) => Queue.offerUnsafe(problems, problem),
    current: () => [],
    withoutCpuWait: (millis) => millis
  })
  return { node, problem: yield* Queue.take(problems), site }
})

const unusedAddress = Effect.scoped(Effect.map(TcpTransport.make(anyPort), ({ address }) => address))

it.live("an unreachable peer is a problem until it connects", () =>
  Effect.gen(function* () {
    const { problem, site } = yield* dial(yield* unusedAddress, { idleTimeout: 500 })
    assert.match(problem.text, /^No connection with b at 127\.0\.0\.1:\d+: .*ECONNREFUSED/)
    assert.isFalse(problem.isOver!())
    yield* openNode(yield* TcpTransport.make(anyPort), b, { a: site.address })
    yield* Effect.repeat(Effect.sync(problem.isOver!), { until: (is) => is, schedule: Schedule.spaced(5) })
  }).pipe(quietly)
)

it.live("the problem of a peer ends with its removal", () =>
  Effect.gen(function* () {
    const { node, problem } = yield* dial(yield* unusedAddress)
    yield* node.setPeers(new Map())
    assert.isTrue(problem.isOver!())
  }).pipe(quietly)
)

const { peerProtocol } = Preamble

it.live("a link that connects and keeps breaking is a problem", () =>
  Effect.gen(function* () {
    const welcome = Buffer.concat([Preamble.encode(peerProtocol), accept({})])
    const address = yield* serveRaw(({ socket }) => socket.once("data", () => socket.end(welcome)))
    const { problem } = yield* dial(address, { idleTimeout: "1 minute" })
    assert.match(problem.text, /^The connection with b at .* has broken 4 times in a minute/)
  }).pipe(quietly)
)

for (const [what, bytes, reason] of [
  ["rubbish", Buffer.from("call-555 all is well\n".repeat(5)), "another program answers at that address"],
  [
    "a refusal",
    Buffer.concat([Preamble.encode(peerProtocol), Preamble.encodeRefuse(peerProtocol, "call-555")]),
    "it refuses this node, and the log says why"
  ]
] as const)
  it.live(`${what} from a stranger at the peer's address is not quoted`, () =>
    Effect.gen(function* () {
      const address = yield* serveRaw(({ socket }) => socket.write(bytes))
      assert.strictEqual((yield* dial(address)).problem.text, `No connection with b at ${address}: ${reason}`)
    }).pipe(quietly)
  )

const [authority, foreign] = [new Authority(), new Authority("call-555")]
for (const [issuer, reason] of [
  [
    foreign,
    /: its certificate, or one in its chain, is signed by an authority that this end does not trust$/
  ],
  [authority, /: its certificate, or one in its chain, is not accepted for that node, and the log says why$/]
] as const)
  it.live(`a rejected certificate's flaw is named, but not its names: ${reason.source}`, () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const stranger = yield* TcpTransport.make({
        ...anyPort,
        tls: issuer.issue(directory, { name: "call-555" })
      })
      const tls = authority.issue(yield* temporaryDirectory, { name: "a" })
      const { problem } = yield* dial(stranger.address, { tls })
      assert.match(problem.text, reason)
      assert.notInclude(problem.text, "call-555")
      assert.include(problem.logText, "call-555")
    }).pipe(quietly)
  )
