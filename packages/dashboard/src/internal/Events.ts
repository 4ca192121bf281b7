/**
 * Serves `GET /events`, the stream of server-sent events that keeps an open page up to date. `Contract.ts`
 * defines the events: `hello` for the members, `note` for something that has happened, and `frame` for the
 * current state of the cluster. Their data comes from the `Hub`, which collects the reports of all nodes.
 *
 * Nothing is queued for a page. Each stream polls the hub when its client is ready for more, so a page that
 * reads slowly skips frames instead of using up memory.
 *
 * `NodeRoutes` also uses {@link observe} and {@link limited}, for the stream of a node's own reports.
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

const pollIntervalMillis = 200

/** While nothing changes, only every fifth poll is emitted, which makes one value per second. */
const pollsPerIdleValue = 5

/**
 * The limit on the open streams of one route: pages at `/events`, or readers of reports at `/reports`. A
 * hundred pages cost a few percent of a core.
 */
export const maxPages = 100

/**
 * The handler of `GET /events`. Each open stream holds a reference to the hub, which keeps the hub running.
 */
export const make = (server: NodeHttp.Server["Service"], hubRef: RcRef.RcRef<Hub>) =>
  limited(
    Effect.zipWith(HttpServerRequest, RcRef.get(hubRef), (request, hub) => {
      // A browser that reconnects sends the id of the last note that it received, which is that note's time.
      // Until it is reloaded, that page misses any note of the leader that arrives later with an earlier
      // time.
      const lastEventId = Number(request.headers["last-event-id"])
      const afterMillis = Number.isFinite(lastEventId) ? lastEventId : 0
      const texts = textsFor(hub, afterMillis, server.roleOf(request) ?? null)
      return server.stream(Stream.encodeText(texts), "text/event-stream")
    })
  )

/** What one page has already been sent, so that it is not sent again. */
interface Sent {
  /** The text of the last `hello` event. */
  readonly helloEvent: string
  /**
   * The time of the last sent note would not be enough here: a note from the leader can arrive late, with an
   * earlier time than notes that have been sent.
   */
  readonly notes: ReadonlySet<Note>
}

/**
 * The text of the event stream for one page, which already has the notes up to `afterMillis`. `role` is that
 * of the client's certificate. Each update consists of a `hello` if that has changed, any new notes, and a
 * frame.
 */
export const textsFor = (
  { notes, picture }: Hub,
  afterMillis: number,
  role: Hello["role"]
): Stream.Stream<string> =>
  observe(
    Effect.sync(() => ({ atMillis: notes.nowMillis(), ...picture() })),
    // Ignore the time, and the message counts in `links`, which grow with every heartbeat. Otherwise even an
    // idle cluster would seem to change all the time.
    ({ frame: { links: _, ...frame }, hello }) => [hello, frame, notes.lastMillis()]
  ).pipe(
    Stream.mapAccum(
      (): Sent => ({ helloEvent: "", notes: new Set() }),
      (sent, { atMillis, frame, hello }) => {
        const helloEvent = formatEvent("hello", { ...hello, role })
        const allNotes = notes.after(afterMillis)
        const newNotes = allNotes.filter((note) => !sent.notes.has(note))
        const events = [
          ...(helloEvent === sent.helloEvent ? [] : [helloEvent]),
          ...newNotes.map((note) => formatEvent("note", note, note.atMillis)),
          formatEvent("frame", { atMillis, ...frame })
        ]
        const nextSent: Sent = { helloEvent, notes: newNotes.length === 0 ? sent.notes : new Set(allNotes) }
        return [nextSent, [events.join("")]]
      }
    ),
    // Tell the browser to reconnect after one second if the stream breaks.
    Stream.prepend(["retry: 1000\n\n"])
  )

const formatEvent = <Name extends keyof typeof Event>(
  name: Name,
  data: (typeof Event)[Name]["Type"],
  id?: number
): string => {
  const idLine = id === undefined ? "" : `id: ${id}\n`
  return `event: ${name}\n${idLine}data: ${JSON.stringify(data)}\n\n`
}

/**
 * Polls `read` at most five times per second, and emits the value if it has changed. Two values count as the
 * same if `comparedPart` returns the same JSON for both. An unchanged value is still emitted once per second,
 * which shows the receiver that this server is alive.
 */
export const observe = <A, E, R>(
  read: Effect.Effect<A, E, R>,
  comparedPart: (value: A) => unknown
): Stream.Stream<A, E, R> =>
  Stream.tick(pollIntervalMillis).pipe(
    Stream.mapEffect(() => read),
    Stream.mapAccum(
      () => ({ json: "", skippedPolls: 0 }),
      (previous, value) => {
        const json = JSON.stringify(comparedPart(value))
        const shouldEmit = json !== previous.json || previous.skippedPolls >= pollsPerIdleValue - 1
        if (shouldEmit) return [{ json, skippedPolls: 0 }, [value]]
        return [{ json, skippedPolls: previous.skippedPolls + 1 }, []]
      }
    )
  )

const tooManyPages = HttpServerResponse.jsonUnsafe(
  {
    error: "Unavailable",
    message: `This server serves at most ${maxPages} open dashboard pages. Close one, or open the dashboard of another node`,
    outcome: "none"
  } satisfies Refusal,
  { status: 503, headers: { "retry-after": "10" } }
)

/**
 * Wraps a handler that responds with a stream, so that it answers 503 while `maxPages` of its streams are
 * open. A stream counts until the Scope of its request closes, that is, until the client disconnects.
 */
export const limited = <E, R>(
  handler: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>
): Effect.Effect<HttpServerResponse.HttpServerResponse, E, R | Scope.Scope> => {
  let openStreams = 0
  const countAsOpen = Effect.acquireRelease(
    Effect.sync(() => {
      openStreams += 1
    }),
    () =>
      Effect.sync(() => {
        openStreams -= 1
      })
  )
  return Effect.suspend(() =>
    openStreams >= maxPages ? Effect.succeed(tooManyPages) : Effect.andThen(countAsOpen, handler)
  )
}
