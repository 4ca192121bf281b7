/**
 * Stands in for the dashboard's page, without a browser: it reads the server-sent events that the page reads,
 * and sends the POST requests of its buttons.
 *
 * There are three kinds of event (see `Contract`). A _hello_ describes the server and the members, a _frame_
 * is the state of the cluster at one moment, and a _note_ reports something that has happened, such as an
 * election.
 */
import * as Contract from "@effect-raft/dashboard/internal/Contract"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as HttpClient from "effect/http/HttpClient"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import { requestHeader } from "./Http.ts"

/** What the events have said so far: the latest hello, the latest frame, and all notes. */
interface Seen {
  readonly hello?: Contract.Hello
  readonly frame?: Contract.Frame
  readonly notes: ReadonlyArray<Contract.Note>
}

/** Adds one event to what has been seen. Throws if the event does not match the contract. */
const applyEvent = (seen: Seen, name: string, data: unknown): Seen => {
  switch (name) {
    case "hello":
      return { ...seen, hello: Schema.decodeUnknownSync(Contract.Hello)(data) }
    case "frame":
      return { ...seen, frame: Schema.decodeUnknownSync(Contract.Frame)(data) }
    case "note":
      return { ...seen, notes: [...seen.notes, Schema.decodeUnknownSync(Contract.Note)(data)] }
    default:
      throw new Error(`${name} is not in the contract`)
  }
}

/**
 * Reads the events of the dashboard at this URL in the background, until the Scope closes. Pass a `client` to
 * send a certificate or other headers.
 */
export const open = Effect.fnUntraced(function* (
  url: string,
  client: Layer.Layer<HttpClient.HttpClient> = FetchHttpClient.layer
) {
  const seen = yield* SubscriptionRef.make<Seen>({ notes: [] })
  // An event arrives as a line "event: <name>", followed by a line "data: <JSON>". This is the latest name.
  let eventName = ""
  const reading = yield* HttpClient.get(url + Contract.eventsPath).pipe(
    Effect.map(({ stream }) => stream),
    Stream.unwrap,
    Stream.decodeText,
    Stream.splitLines,
    Stream.runForEach((line) => {
      // Split at the first ": " only, because the JSON may contain more.
      const [field, value = ""] = line.split(/: (.*)/s)
      if (field === "event") eventName = value
      if (field !== "data") return Effect.void
      return SubscriptionRef.update(seen, (before) => applyEvent(before, eventName, JSON.parse(value)))
    }),
    Effect.provide(client),
    Effect.forkScoped
  )
  const now = () => SubscriptionRef.getUnsafe(seen)
  return {
    hello: () => now().hello,
    notes: () => now().notes,
    /**
     * Calls `find` with the latest frame and each later one, and returns its first result that is not
     * `undefined`. Dies if the stream of events ends or fails before that.
     */
    until: <A>(find: (frame: Contract.Frame) => A | undefined): Effect.Effect<A> =>
      SubscriptionRef.changes(seen).pipe(
        Stream.map(({ frame }) => (frame === undefined ? undefined : find(frame))),
        Stream.filter((found) => found !== undefined),
        Stream.runHead,
        Effect.flatMap(Effect.fromOption),
        Effect.raceFirst(
          Effect.andThen(Fiber.join(reading), Effect.die(new Error("The server has ended the events")))
        ),
        Effect.orDie
      )
  }
})

/** The state of the node `id` in this frame, such as "up". Undefined if the frame has no such node. */
export const stateOf = (frame: Contract.Frame, id: string) =>
  frame.nodes.find((node) => node.id === id)?.state

/** The leader, if at least two nodes are up, and all of those agree on it and on its term. */
export const leaderOf = ({ nodes }: Contract.Frame): string | undefined => {
  const up = nodes.filter(({ state }) => state === "up")
  const leader = up.find(({ role }) => role === "Leader")
  const allAgree = up.every((node) => node.leader === leader?.id && node.term === leader?.term)
  return up.length > 1 && allAgree ? leader?.id : undefined
}

/**
 * Posts `body` as JSON text, and returns the status and the parsed answer. The caller sets all headers but
 * `requestHeader`, including the content type, so that it can imitate the dashboard's page, another site's
 * page, or a script.
 */
export const post = (url: string, headers: Record<string, string>, body: unknown) =>
  Effect.promise(async () => {
    const response = await fetch(url, {
      method: "POST",
      headers: { ...requestHeader, ...headers },
      body: JSON.stringify(body)
    })
    const text = await response.text()
    return { status: response.status, json: text === "" ? undefined : (JSON.parse(text) as unknown) }
  })
