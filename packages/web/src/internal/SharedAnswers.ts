/** Decodes and renders an answer of a live query once for all its subscribers in this process. */
import { Answers } from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Hex from "effect/encoding/Hex"
import * as Stream from "effect/Stream"

/** The subscribers with one payload. */
interface Audience<A> {
  subscribers: number
  last?: { readonly answer: Uint8Array; readonly rendered: A }
}

/**
 * A query whose answers are decoded and rendered once for all subscribers with the same payload. `undefined`
 * if the application has replaced the method.
 */
export const share = <A>(changes: Answers.Changes, render: (answer: unknown) => A) => {
  const source = Answers.sourceOf(changes)
  if (source === undefined) return undefined
  const audiences = new Map<string, Audience<A>>()

  const joinAudience = (key: string) =>
    Effect.acquireRelease(
      Effect.sync(() => {
        const audience = audiences.get(key) ?? { subscribers: 0 }
        audiences.set(key, audience)
        audience.subscribers += 1
        return audience
      }),
      (audience) =>
        Effect.sync(() => {
          audience.subscribers -= 1
          if (audience.subscribers === 0) audiences.delete(key)
        })
    )

  const renderOnce = (audience: Audience<A>, answer: Uint8Array) =>
    audience.last !== undefined && Bytes.Equivalence(audience.last.answer, answer)
      ? Effect.succeed(audience.last.rendered)
      : Effect.mapEager(source.decode(answer), (value) => {
          const rendered = render(value)
          if (audience.subscribers > 1) audience.last = { answer, rendered }
          return rendered
        })

  return {
    channel: source.channel,
    /**
     * Joins the subscribers of a payload. `render` shares a result only for the same bytes, and fails with a
     * declared error.
     */
    join: Effect.fnUntraced(function* (payload: object) {
      const query = yield* source.encode(payload)
      const audience = yield* joinAudience(Hex.encode(query))
      return { query, render: (answer: Uint8Array) => renderOnce(audience, answer) }
    })
  }
}

/**
 * Like `changes` with `Stream.map(render)`, but an answer is decoded and rendered once for all subscribers
 * with its payload. Each still has its own subscription and access check, and shares a result only if it has
 * received the same bytes.
 */
export const shareChanges = <A>(
  changes: Answers.Changes,
  render: (answer: unknown) => A
): Answers.Changes<A> => {
  const shared = share(changes, render)
  if (shared === undefined) return (payload) => Stream.map(changes(payload), (answer) => render(answer))
  return (payload) =>
    Stream.unwrap(
      Effect.map(shared.join(payload), (joined) =>
        Stream.mapEffect(Answers.follow(shared.channel, joined.query), joined.render)
      )
    )
}
