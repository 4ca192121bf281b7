/** A client that has credentials logs in during the handshake. */
import type { Caller } from "@effect-raft/core/Caller"
import type { ClientListener, RaftClientService } from "@effect-raft/core/unstable"
import { AccessDenied } from "@effect-raft/core/RaftError"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Redacted from "effect/Redacted"
import { quietly } from "../support/Peers.ts"
import { machineName, welcome } from "../support/SilentNode.ts"
import { makePlainTransport, makeServer } from "../support/ClientLayers.ts"

const empty = new Uint8Array()
const reason = new AccessDenied({ kind: "Unauthenticated", detail: "who are you?" })

/** Connects to a node that applies the command with the id 1, and denies all others. */
const connect = Effect.fnUntraced(function* (
  authenticate?: Parameters<NonNullable<ClientListener["authenticateWith"]>>[0]
) {
  const callers = yield* Queue.unbounded<Caller | undefined>()
  const group: RaftClientService["Service"] = {
    handshake: () => welcome,
    accept: ({ answer, caller }) => {
      Queue.offerUnsafe(callers, caller)
      return {
        take: (requests) => {
          for (const { id } of requests)
            answer(
              id === 1 ? { _tag: "Done", id, bytes: empty } : { _tag: "Failed", id, reason, leaderAt: null }
            )
        },
        resume: () => undefined,
        end: () => undefined
      }
    }
  }
  const { address, listener } = yield* makeServer({ listen: "127.0.0.1:0" })
  yield* listener.serve(group)
  if (authenticate !== undefined) listener.authenticateWith!(authenticate)
  const events = yield* Queue.unbounded<string>()
  const { send } = yield* (yield* makePlainTransport({
    authorization: Redacted.make("secret")
  })).connect({
    ...welcome,
    machineName,
    endpoint: address,
    handler: {
      onAnswers: (answers) =>
        void Queue.offerAllUnsafe(
          events,
          answers.map(({ _tag }) => _tag)
        ),
      onLost: (_, options) => void Queue.offerUnsafe(events, options?.isEvicted === true ? "Evicted" : "Lost")
    }
  })
  return { callers, events, propose: (id: number) => send({ _tag: "Propose", id, command: empty }) }
})

it.live("the requests of a connection are made as the caller that its credentials prove", () =>
  Effect.gen(function* () {
    const { callers } = yield* connect(({ authorization }) =>
      Effect.succeed({ kind: "client", id: `knows ${authorization}` })
    )
    assert.deepStrictEqual(yield* Queue.take(callers), { kind: "client", id: "knows secret" })
  })
)

it.live("a client whose credentials cannot be checked now is not connected, and may try again", () =>
  Effect.gen(function* () {
    for (const authenticate of [undefined, () => Effect.fail({ message: "no leader" })]) {
      const error = yield* Effect.flip(connect(authenticate))
      assert.deepInclude(error, { _tag: "ConnectFailed", isRefusal: false })
      assert.match(error.message, /does not accept passwords|no leader/)
    }
  }).pipe(quietly)
)

it.live("a client whose credentials were ignored is evicted after a denial, but gets all answers first", () =>
  Effect.gen(function* () {
    const { events, propose } = yield* connect(({ owner }) => Effect.succeed(owner))
    propose(1)
    propose(2)
    const received: Array<string> = []
    while (!received.includes("Evicted")) received.push(yield* Queue.take(events))
    assert.deepStrictEqual(received, ["Done", "Failed", "Evicted"])
  })
)
