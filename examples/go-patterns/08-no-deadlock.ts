/**
 * Two nodes ask each other for something at the same moment.
 *
 * Go: a goroutine that holds a lock while it waits for an answer can wait for ever: the handler of the
 * other's request needs that lock. So it unlocks before the call, and looks again at the state afterwards.
 *
 * Effect: the state belongs to an actor: a fiber that handles the messages of a queue, its mailbox, and waits
 * for nothing else. Another fiber sends the request, and its answer comes back as a message. So a node that
 * waits for an answer still replies. `holdingLocks` shows the mistake.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { runAlone } from "./runAlone.ts"

const networkDelay = Effect.sleep("10 millis")

/** Wrong: neither call returns, because each waits for a lock that the other holds. */
export const holdingLocks = Effect.gen(function* () {
  const lockA = yield* Semaphore.make(1)
  const lockB = yield* Semaphore.make(1)
  const call = (own: Semaphore.Semaphore, other: Semaphore.Semaphore) =>
    own.withPermit(Effect.andThen(networkDelay, other.withPermit(Effect.succeed("answered"))))
  return yield* Effect.all([call(lockA, lockB), call(lockB, lockA)], { concurrency: "unbounded" })
}).pipe(Effect.timeoutOrElse({ duration: "1 second", orElse: () => Effect.succeed("deadlock" as const) }))

type Message =
  /** A caller wants this node to ask `peer`, and waits for `done`. */
  | { readonly _tag: "Ask"; readonly peer: Peer; readonly done: Deferred.Deferred<string> }
  /** Another node asks this one, and waits for `answer`. */
  | { readonly _tag: "Request"; readonly answer: Deferred.Deferred<string> }
  /** The peer has answered. `done` comes from the caller's "Ask". */
  | { readonly _tag: "Answered"; readonly text: string; readonly done: Deferred.Deferred<string> }

interface Peer {
  readonly name: string
  readonly mailbox: Queue.Queue<Message>
}

/** Asks the peer, and puts its answer into our own mailbox. It waits, so the actor forks it. */
const request = Effect.fnUntraced(function* (
  self: Peer,
  message: { readonly peer: Peer; readonly done: Deferred.Deferred<string> }
) {
  const answer = yield* Deferred.make<string>()
  yield* networkDelay
  yield* Queue.offer(message.peer.mailbox, { _tag: "Request", answer })
  const text = yield* Deferred.await(answer)
  yield* Queue.offer(self.mailbox, { _tag: "Answered", text, done: message.done })
})

/** Handles one message without waiting, so the actor is always ready for the next. */
const handle = (self: Peer, message: Message): Effect.Effect<unknown, never, Scope.Scope> => {
  switch (message._tag) {
    case "Ask":
      return Effect.forkScoped(request(self, message))
    case "Request":
      return Deferred.succeed(message.answer, `${self.name} says yes`)
    case "Answered":
      return Deferred.succeed(message.done, message.text)
  }
}

const startPeer = Effect.fnUntraced(function* (name: string) {
  const self: Peer = { name, mailbox: yield* Queue.bounded<Message>(16) }
  yield* Queue.take(self.mailbox).pipe(
    Effect.flatMap((message) => handle(self, message)),
    Effect.forever,
    Effect.forkScoped
  )
  return self
})

const ask = Effect.fnUntraced(function* (from: Peer, peer: Peer) {
  const done = yield* Deferred.make<string>()
  yield* Queue.offer(from.mailbox, { _tag: "Ask", peer, done })
  return yield* Deferred.await(done)
})

/** Right: both nodes get their answer. */
export const actors = Effect.gen(function* () {
  const a = yield* startPeer("a")
  const b = yield* startPeer("b")
  return yield* Effect.all([ask(a, b), ask(b, a)], { concurrency: "unbounded" })
}).pipe(Effect.scoped)

runAlone(import.meta, Effect.all({ holdingLocks, actors }))
