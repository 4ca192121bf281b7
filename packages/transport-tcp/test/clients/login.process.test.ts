/**
 * Tests the login of a client that has a password or token. It sends these credentials in its handshake, and
 * the listener passes them to the application's function `authenticate`, which says who the _caller_ is.
 *
 * The listener, the client's transport and the sockets are real. The node and `authenticate` are fake.
 */
import type { Caller } from "@effect-raft/core/Caller"
import type { RaftClientService } from "@effect-raft/core/unstable"
import { AccessDenied } from "@effect-raft/core/RaftError"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Redacted from "effect/Redacted"
import type { Authenticate } from "../../src/internal/clients/ClientHandshake.ts"
import { quietly } from "../support/Peers.ts"
import { machineName, nodeHandshake } from "../support/SilentNode.ts"
import { makePlainTransport, makeServer } from "../support/ClientLayers.ts"

const empty = new Uint8Array()
const accessDenied = new AccessDenied({ kind: "Unauthenticated", detail: "who are you?" })

/** The fake node answers the request with this id, and denies access to all others. */
const allowedId = 1
const deniedId = 2

/**
 * Starts a listener with the fake node, and connects a client whose credentials are "secret".
 *
 * The queue `callers` gets the caller that the listener reports to the node. The queue `events` gets what the
 * client sees: the tag of each answer, and "Evicted" or "Lost" when its connection ends.
 */
const connect = Effect.fnUntraced(function* (authenticate?: Authenticate) {
  const callers = yield* Queue.unbounded<Caller | undefined>()
  const node: RaftClientService["Service"] = {
    handshake: () => nodeHandshake,
    accept: ({ answer, caller }) => {
      Queue.offerUnsafe(callers, caller)
      return {
        take: (requests) => {
          for (const { id } of requests) {
            if (id === allowedId) answer({ _tag: "Done", id, bytes: empty })
            else answer({ _tag: "Failed", id, reason: accessDenied, leaderAt: null })
          }
        },
        resume: () => undefined,
        end: () => undefined
      }
    }
  }
  const { address, listener } = yield* makeServer({ listen: "127.0.0.1:0" })
  yield* listener.serve(node)
  if (authenticate !== undefined) listener.authenticateWith!(authenticate)

  const events = yield* Queue.unbounded<string>()
  const transport = yield* makePlainTransport({ authorization: Redacted.make("secret") })
  const { send } = yield* transport.connect({
    ...nodeHandshake,
    machineName,
    endpoint: address,
    handler: {
      onAnswers: (answers) => {
        const tags = answers.map(({ _tag }) => _tag)
        Queue.offerAllUnsafe(events, tags)
      },
      onLost: (_, options) => {
        Queue.offerUnsafe(events, options?.isEvicted === true ? "Evicted" : "Lost")
      }
    }
  })
  return { callers, events, propose: (id: number) => send({ _tag: "Propose", id, command: empty }) }
})

it.live("the node is given the caller that `authenticate` derives from the client's credentials", () =>
  Effect.gen(function* () {
    const { callers } = yield* connect(({ authorization }) =>
      Effect.succeed({ kind: "client", id: `knows ${authorization}` })
    )
    assert.deepStrictEqual(yield* Queue.take(callers), { kind: "client", id: "knows secret" })
  })
)

it.live("a client whose credentials cannot be checked now is not connected, and may try again", () =>
  Effect.gen(function* () {
    // Either the application has not set `authenticate` yet, or that function fails.
    for (const authenticate of [undefined, () => Effect.fail({ message: "no leader" })]) {
      const error = yield* Effect.flip(connect(authenticate))
      assert.deepInclude(error, { _tag: "ConnectFailed", isRefusal: false })
      assert.match(error.message, /does not accept passwords|no leader/)
    }
  }).pipe(quietly)
)

// A client logs in only once per connection. If access is denied after its credentials were ignored,
// authentication may have been enabled since. So the listener evicts the client: it tells it to leave, and
// the client logs in again on its next connection.
it.live("a client whose credentials were ignored is evicted after a denial, but gets all answers first", () =>
  Effect.gen(function* () {
    // Returning `owner`, who the client is without a login, is how `authenticate` ignores credentials.
    const { events, propose } = yield* connect(({ owner }) => Effect.succeed(owner))
    propose(allowedId)
    propose(deniedId)
    const received: Array<string> = []
    while (!received.includes("Evicted")) received.push(yield* Queue.take(events))
    assert.deepStrictEqual(received, ["Done", "Failed", "Evicted"])
  })
)
