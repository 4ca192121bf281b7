/**
 * `GET /events`: what a page shows, as server-sent events.
 *
 * A page that reads slowly gets the newest picture when it reads again, so it costs no memory. Each page has
 * its own view of what it was sent.
 */
import type * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as RcRef from "effect/RcRef"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { Event, Hello, Note, Refusal } from "./Contract.ts"
import type { Hub } from "./Hub.ts"

/** The time between two frames while the cluster works. */
const frameMillis = 200

/** If nothing changes, every fifth frame is sent. */
const framesAtRest = 5

/**
 * A hundred pages cost a few percent of a core. More are refused, and so are more nodes that read reports.
 */
export const maxPages = 100

/**
 * What `read` returns, at most five times in a second: when `essence` of it has changed, and every second.
 * Heartbeats are not essential, or a cluster would never be at rest.
 */
export const observe = <A, E, R>(
  read: Effect.Effect<A, E, R>,
  essence: (value: A) => unknown
): Stream.Stream<A, E, R> =>
  Stream.tick(frameMillis).pipe(
    Stream.mapEffect(() => read),
    Stream.mapAccum(
      () => ({ text: "", repeated: 0 }),
      (last, value) => {
        const text = JSON.stringify(essence(value))
        const isNew = text !== last.text || last.repeated >= framesAtRest - 1
        return [{ text, repeated: isNew ? 0 : last.repeated + 1 }, isNew ? [value] : []]
      }
    )
  )

const eventOf = <Name extends keyof typeof Event>(
  name: Name,
  data: (typeof Event)[Name]["Type"],
  id?: number
): string => `event: ${name}\n${id === undefined ? "" : `id: ${id}\n`}data: ${JSON.stringify(data)}\n\n`

/** The events for a page that has the notes up to `afterMillis`, and whose client has this role. */
export const textsFor = (
  { notes, picture }: Hub,
  afterMillis: number,
  role: Hello["role"]
): Stream.Stream<string> =>
  observe(
    Effect.sync(() => ({ atMillis: notes.nowMillis(), ...picture() })),
    ({ frame: { links: _, ...frame }, hello }) => [hello, frame, notes.lastMillis()]
  ).pipe(
    Stream.mapAccum(
      (): { readonly hello: string; readonly notes: ReadonlySet<Note> } => ({ hello: "", notes: new Set() }),
      (sent, { atMillis, frame, hello }) => {
        const greeting = eventOf("hello", { ...hello, role })
        // The leader tells some notes later than others that happened after them.
        const all = notes.after(afterMillis)
        const news = all.filter((note) => !sent.notes.has(note))
        const texts = [
          ...(greeting === sent.hello ? [] : [greeting]),
          ...news.map((note) => eventOf("note", note, note.atMillis)),
          eventOf("frame", { atMillis, ...frame })
        ]
        return [{ hello: greeting, notes: news.length === 0 ? sent.notes : new Set(all) }, [texts.join("")]]
      }
    ),
    // Browsers connect again after a second.
    Stream.prepend(["retry: 1000\n\n"])
  )

const tooMany = HttpServerResponse.jsonUnsafe(
  {
    error: "Unavailable",
    message: `This server serves at most ${maxPages} open dashboard pages. Close one, or open the dashboard of another node`,
    outcome: "none"
  } satisfies Refusal,
  { status: 503, headers: { "retry-after": "10" } }
)

/** Limits the open streams of one handler. The request of a stream ends when its client has gone. */
export const limited = <E, R>(
  stream: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>
): Effect.Effect<HttpServerResponse.HttpServerResponse, E, R | Scope.Scope> => {
  let open = 0
  const place = Effect.acquireRelease(
    Effect.sync(() => void (open += 1)),
    () => Effect.sync(() => void (open -= 1))
  )
  return Effect.suspend(() => (open >= maxPages ? Effect.succeed(tooMany) : Effect.andThen(place, stream)))
}

/** The handler of `GET /events`. The hub runs while a page is open. */
export const make = (server: NodeHttp.Server["Service"], hub: RcRef.RcRef<Hub>) =>
  limited(
    Effect.zipWith(HttpServerRequest, RcRef.get(hub), (request, shown) => {
      const last = Number(request.headers["last-event-id"])
      const texts = textsFor(shown, Number.isFinite(last) ? last : 0, server.roleOf(request) ?? null)
      return server.stream(Stream.encodeText(texts), "text/event-stream")
    })
  )
