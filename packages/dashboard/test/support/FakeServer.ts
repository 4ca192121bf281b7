/**
 * A fake of the dashboard's server, for the tests that open the page in a browser. No cluster is behind it.
 * It serves the built page, sends it the events that the test has scripted, and records the changes that the
 * page asks for.
 *
 * The events are those of `Contract.ts`: the _hello_ describes the server and the members, a _note_ records
 * something that has happened, and a _frame_ is the state of all nodes at one moment.
 *
 * For the page's view of keys, the server imitates the key-value store with a list of writes.
 */
import { isUtf8 } from "node:buffer"
import * as fs from "node:fs"
import * as http from "node:http"
import type { AddressInfo } from "node:net"
import * as path from "node:path"
import { buffer } from "node:stream/consumers"
import type { Frame, Hello, Note } from "../../src/internal/Contract.ts"
import type { JsonEntry } from "@effect-raft/kv/internal/http/JsonEntry"

/** The directory into which `setup.ts` builds the page. */
export const site = path.resolve(import.meta.dirname, "../../node_modules/.cache/page")

const contentTypes: Readonly<Record<string, string>> = {
  ".html": "text/html",
  ".js": "text/javascript",
  ".css": "text/css",
  ".woff2": "font/woff2"
}

/** A write to the imitated store. If it has neither `value` nor `base64`, it is a deletion. */
interface Write {
  readonly key: string
  readonly value: string | undefined
  /** The value, if it is not text. */
  readonly base64?: string
  readonly lease?: string
  readonly revision: number
}

export interface FakeServer {
  /** The URL of the page. */
  readonly url: string
  /**
   * The page's requests to change something, oldest first. The array grows.
   *
   * - A POST is recorded as its path and its JSON body.
   * - A write to a key is recorded as "PUT" or "DELETE", and an object with the key, the value, and the
   *   revision that the page has `expected`. It is recorded even if that condition fails.
   */
  readonly changes: ReadonlyArray<readonly [pathOrMethod: string, body: unknown]>
  /** Sends a frame to all open pages, and repeats it each second until the next one. */
  readonly frame: (frame: Frame) => void
  /** Sends a note to all open pages. */
  readonly note: (note: Note) => void
  /** Stops sending events, as a server that hangs would. */
  readonly freeze: () => void
  readonly close: () => Promise<void>
}

/** What the server starts with. Each page that connects gets the hello, the notes and the frames at once. */
export interface Story {
  readonly hello: Hello
  readonly notes: ReadonlyArray<Note>
  readonly frames: ReadonlyArray<Frame>
  /**
   * The earlier writes to the store. Those of each key must be in order, and the newest of all comes last.
   */
  readonly writes: ReadonlyArray<Write>
  /** A prefix for the paths of the page and of all routes, such as `/raft`. Default: none. */
  readonly below?: string
}

/** Formats a server-sent event. */
const eventOf = (name: string, data: unknown): string => `event: ${name}\ndata: ${JSON.stringify(data)}\n\n`

const sendJson = (response: http.ServerResponse, body: unknown): void => {
  response.setHeader("content-type", "application/json")
  response.end(JSON.stringify(body))
}

/** Sends a file of the built page. */
const sendFile = (response: http.ServerResponse, pathname: string): void => {
  const file = path.join(site, pathname === "/" ? "index.html" : path.basename(pathname))
  response.setHeader("content-type", contentTypes[path.extname(file)] ?? "text/plain")
  response.end(fs.readFileSync(file))
}

/** Starts the server on a free port. */
export const start = async ({ below = "", frames, hello, notes, writes }: Story): Promise<FakeServer> => {
  /** All writes so far. The last one is the newest. */
  const store = [...writes]
  const changes: Array<readonly [string, unknown]> = []
  /** The responses to `GET /events`, one for each page that has connected. */
  const listeners = new Set<http.ServerResponse>()

  let isFrozen = false

  const currentRevision = () => store.at(-1)?.revision ?? 0

  /** Answers `GET /kv`: the keys of a range, as they are now or as they were at a past revision. */
  const range = (query: URLSearchParams) => {
    const atRevision = Number(query.get("revision") ?? Infinity)
    const prefix = query.get("prefix") ?? ""
    const from = query.get("from") ?? prefix
    const to = query.get("to") ?? `${prefix}\uFFFF`
    const matching = store.filter(({ key, revision }) => revision <= atRevision && key >= from && key < to)
    const keys = Array.from(new Set(matching.map(({ key }) => key))).toSorted()
    const entries = keys.flatMap((key): ReadonlyArray<JsonEntry> => {
      const writesOfKey = matching.filter((write) => write.key === key)
      const { base64, lease = null, revision, value } = writesOfKey.at(-1)!
      const metadata = {
        revision,
        createRevision: writesOfKey[0]!.revision,
        version: writesOfKey.length,
        lease
      }
      if (base64 !== undefined) return [{ key, base64, ...metadata }]
      const isDeleted = value === undefined
      return isDeleted ? [] : [{ key, value: query.has("keysOnly") ? "" : value, ...metadata }]
    })
    const limit = Number(query.get("limit") ?? 10_000)
    return {
      revision: currentRevision(),
      entries: entries.slice(0, limit),
      count: entries.length,
      next: entries.length > limit ? { from: entries[limit]!.key, to } : null
    }
  }

  /**
   * Records and applies a PUT to `/kv/KEY`, or a DELETE if there are no `bytes`. Returns the new revision, or
   * `undefined` if the request's condition fails.
   */
  const applyWrite = ({ pathname, searchParams: query }: URL, bytes: Buffer | undefined) => {
    // The page sends the key as a JSON string.
    const key = JSON.parse(decodeURIComponent(pathname.slice("/kv/".length))) as string
    // The revision that the key must have. It is "0" if the key must be absent, and `null` without a
    // condition.
    const expected = query.has("ifAbsent") ? "0" : query.get("ifMatch")
    const lease = query.get("lease")
    const value =
      bytes && (isUtf8(bytes) ? { value: bytes.toString() } : { base64: bytes.toString("base64") })
    const change = { key, ...value, ...(lease !== null && { lease }) }
    changes.push([bytes === undefined ? "DELETE" : "PUT", { ...change, expected }])

    const [entry] = range(new URLSearchParams({ prefix: key, limit: "1" })).entries
    if (expected !== null && Number(expected) !== (entry?.revision ?? 0)) return undefined
    const revision = currentRevision() + 1
    store.push({ value: undefined, ...change, revision })
    return { revision }
  }

  /** Answers `GET /history`: the changes of a key after a revision. This fake lists only the deletions. */
  const history = (query: URLSearchParams) => ({
    revision: currentRevision(),
    changes: store
      .filter(({ key, revision }) => key === query.get("key") && revision > Number(query.get("after")))
      .filter(({ base64, value }) => (value ?? base64) === undefined)
      .map(({ revision }) => ({ revision, entry: null }))
  })

  const handleGet = (url: URL, response: http.ServerResponse): void => {
    switch (url.pathname) {
      case "/events":
        if (isFrozen) return
        response.writeHead(200, { "content-type": "text/event-stream" })
        response.write(eventOf("hello", hello))
        for (const note of notes) response.write(eventOf("note", note))
        for (const frame of frames) response.write(eventOf("frame", frame))
        listeners.add(response)
        return
      case "/history":
        return sendJson(response, history(url.searchParams))
      case "/kv":
        return sendJson(response, range(url.searchParams))
      default:
        return sendFile(response, url.pathname)
    }
  }

  /** Handles a POST, which is only recorded and always succeeds, or a PUT or DELETE of a key. */
  const handleChange = async (url: URL, request: http.IncomingMessage, response: http.ServerResponse) => {
    const bytes = await buffer(request)
    if (request.method === "POST") {
      changes.push([url.pathname, JSON.parse(bytes.toString())])
      response.writeHead(204).end()
      return
    }
    const written = applyWrite(url, request.method === "PUT" ? bytes : undefined)
    response.statusCode = written === undefined ? 412 : 200
    sendJson(response, written ?? { message: "The condition does not hold" })
  }

  const server = http.createServer((request, response) => {
    const url = new URL(request.url!, "http://server")
    if (!url.pathname.startsWith(`${below}/`)) {
      response.writeHead(404).end()
      return
    }
    url.pathname = url.pathname.slice(below.length)
    if (request.method === "GET") handleGet(url, response)
    else void handleChange(url, request, response)
  })
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))

  const broadcast = (name: string, data: unknown) => {
    for (const listener of listeners) listener.write(eventOf(name, data))
  }
  // Like the real server, this one sends a frame each second even if nothing changes.
  let latestFrame = frames.at(-1)
  const heartbeat = setInterval(() => broadcast("frame", latestFrame), 1_000)
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${below}/`,
    changes,
    frame: (frame) => {
      latestFrame = frame
      broadcast("frame", frame)
    },
    note: (note) => broadcast("note", note),
    freeze: () => {
      isFrozen = true
      clearInterval(heartbeat)
    },
    close: () =>
      new Promise((resolve) => {
        clearInterval(heartbeat)
        server.close(() => resolve())
        server.closeAllConnections()
      })
  }
}
