/** The events of a dashboard, as its page reads them, and the requests of its buttons. */
import * as Contract from "@effect-raft/dashboard/internal/Contract"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as HttpClient from "effect/http/HttpClient"
import * as FetchHttpClient from "effect/http/FetchHttpClient"

interface Seen {
  readonly hello?: Contract.Hello
  readonly frame?: Contract.Frame
  readonly notes: ReadonlyArray<Contract.Note>
}

/** What is known after an event with this name and this data. */
const after = (seen: Seen, name: string, data: unknown): Seen => {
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

/** Follows the events of the server at this URL until the scope closes. */
export const open = Effect.fnUntraced(function* (url: string) {
  const seen = yield* SubscriptionRef.make<Seen>({ notes: [] })
  let name = ""
  const reading = yield* HttpClient.get(url + Contract.eventsPath).pipe(
    Effect.map(({ stream }) => stream),
    Stream.unwrap,
    Stream.decodeText,
    Stream.splitLines,
    Stream.runForEach((line) => {
      const [field, value = ""] = line.split(/: (.*)/s)
      if (field === "event") name = value
      return field === "data"
        ? SubscriptionRef.update(seen, (before) => after(before, name, JSON.parse(value)))
        : Effect.void
    }),
    Effect.provide(FetchHttpClient.layer),
    Effect.forkScoped
  )
  const now = () => SubscriptionRef.getUnsafe(seen)
  return {
    hello: () => now().hello,
    notes: () => now().notes,
    /** Waits for a frame for which `find` has a result. */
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

export const stateOf = (frame: Contract.Frame, id: string) =>
  frame.nodes.find((node) => node.id === id)?.state

/** The leader of the newest term that all running nodes know. */
export const leaderOf = ({ nodes }: Contract.Frame): string | undefined => {
  const up = nodes.filter(({ state }) => state === "up")
  const leader = up.find(({ role }) => role === "Leader")
  const isKnown = up.every((node) => node.leader === leader?.id && node.term === leader?.term)
  return up.length > 1 && isKnown ? leader?.id : undefined
}

/** A POST as a client or, with these headers, a page would send it. */
export const post = (url: string, headers: Record<string, string>, body: unknown) =>
  Effect.promise(async () => {
    const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(body) })
    const text = await response.text()
    return { status: response.status, json: text === "" ? undefined : (JSON.parse(text) as unknown) }
  })
