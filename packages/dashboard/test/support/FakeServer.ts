/**
 * A server for the page that tells what a test wants, and records what the page asks for. Its store has some
 * keys with a history, and takes every write.
 */
import { isUtf8 } from "node:buffer"
import * as fs from "node:fs"
import * as http from "node:http"
import type { AddressInfo } from "node:net"
import * as path from "node:path"
import { buffer } from "node:stream/consumers"
import type { Frame, Hello, Note } from "../../src/internal/Contract.ts"
import type { JsonEntry } from "@effect-raft/kv/internal/http/JsonEntry"

/** Where the setup of the browser tests builds the page. */
export const site = path.resolve(import.meta.dirname, "../../node_modules/.cache/page")

const types: Readonly<Record<string, string>> = {
  ".html": "text/html",
  ".js": "text/javascript",
  ".css": "text/css",
  ".woff2": "font/woff2"
}

interface Write {
  readonly key: string
  readonly value: string | undefined
  /** The value, if it is not text. */
  readonly base64?: string
  readonly lease?: string
  readonly revision: number
}

export interface FakeServer {
  readonly url: string
  /** The bodies of all requests that change something, with their paths, or for keys with their methods. */
  readonly changes: ReadonlyArray<readonly [path: string, body: unknown]>
  /** Tells the page more. */
  readonly frame: (frame: Frame) => void
  readonly note: (note: Note) => void
  readonly close: () => Promise<void>
}

export interface Story {
  readonly hello: Hello
  readonly notes: ReadonlyArray<Note>
  readonly frames: ReadonlyArray<Frame>
  readonly writes: ReadonlyArray<Write>
  /** The path of the page, if it is not that of the server: `/raft`. */
  readonly below?: string
}

const eventOf = (name: string, data: unknown): string => `event: ${name}\ndata: ${JSON.stringify(data)}\n\n`

export const start = async ({ below = "", frames, hello, notes, writes }: Story): Promise<FakeServer> => {
  const store = [...writes]
  const changes: Array<readonly [string, unknown]> = []
  const listeners = new Set<http.ServerResponse>()

  const range = (query: URLSearchParams) => {
    const revision = Number(query.get("revision") ?? Infinity)
    const prefix = query.get("prefix") ?? ""
    const seen = store.filter((write) => write.revision <= revision && write.key.startsWith(prefix))
    const keys = Array.from(new Set(seen.map(({ key }) => key))).toSorted()
    const entries = keys.flatMap((key): ReadonlyArray<JsonEntry> => {
      const written = seen.filter((write) => write.key === key)
      const { base64, lease = null, revision, value } = written.at(-1)!
      const numbers = { revision, createRevision: written[0]!.revision, version: written.length, lease }
      if (base64 !== undefined) return [{ key, base64, ...numbers }]
      return value === undefined ? [] : [{ key, value: query.has("keysOnly") ? "" : value, ...numbers }]
    })
    const limit = Number(query.get("limit") ?? 10_000)
    const newest = store.at(-1)?.revision ?? 0
    return { revision: newest, entries: entries.slice(0, limit), count: entries.length, next: null }
  }

  /** Takes a PUT or DELETE of the page, whose key is a JSON string. `undefined` if its condition fails. */
  const write = ({ pathname, searchParams: query }: URL, bytes: Buffer | undefined) => {
    const key = JSON.parse(decodeURIComponent(pathname.slice("/kv/".length))) as string
    const expected = query.has("ifAbsent") ? "0" : query.get("ifMatch")
    const lease = query.get("lease")
    const value =
      bytes && (isUtf8(bytes) ? { value: bytes.toString() } : { base64: bytes.toString("base64") })
    const change = { key, ...value, ...(lease !== null && { lease }) }
    changes.push([bytes === undefined ? "DELETE" : "PUT", { ...change, expected }])
    const current = range(new URLSearchParams({ prefix: key, limit: "1" }))
    if (expected !== null && Number(expected) !== (current.entries[0]?.revision ?? 0)) return undefined
    const revision = current.revision + 1
    store.push({ value: undefined, ...change, revision })
    return { revision }
  }

  /** It remembers only deletions. */
  const history = (query: URLSearchParams) => ({
    revision: store.at(-1)?.revision ?? 0,
    changes: store
      .filter(({ key, revision }) => key === query.get("key") && revision > Number(query.get("after")))
      .filter(({ base64, value }) => (value ?? base64) === undefined)
      .map(({ revision }) => ({ revision, entry: null }))
  })

  const server = http.createServer((request, response) => {
    const url = new URL(request.url!, "http://server")
    if (!url.pathname.startsWith(`${below}/`)) {
      response.writeHead(404).end()
      return
    }
    url.pathname = url.pathname.slice(below.length)
    const json = (body: unknown) => {
      response.setHeader("content-type", "application/json")
      response.end(JSON.stringify(body))
    }
    if (request.method !== "GET") {
      void buffer(request).then((bytes) => {
        if (request.method === "POST") {
          changes.push([url.pathname, JSON.parse(bytes.toString())])
          return void response.writeHead(204).end()
        }
        const written = write(url, request.method === "PUT" ? bytes : undefined)
        response.statusCode = written === undefined ? 412 : 200
        return json(written ?? { message: "The condition does not hold" })
      })
    } else if (url.pathname === "/events") {
      response.writeHead(200, { "content-type": "text/event-stream" })
      response.write(eventOf("hello", hello))
      for (const note of notes) response.write(eventOf("note", note))
      for (const frame of frames) response.write(eventOf("frame", frame))
      listeners.add(response)
    } else if (url.pathname === "/history") json(history(url.searchParams))
    else if (url.pathname === "/kv") json(range(url.searchParams))
    else {
      const file = path.join(site, url.pathname === "/" ? "index.html" : path.basename(url.pathname))
      response.setHeader("content-type", types[path.extname(file)] ?? "text/plain")
      response.end(fs.readFileSync(file))
    }
  })
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))
  const tell = (name: string, data: unknown) => {
    for (const listener of listeners) listener.write(eventOf(name, data))
  }
  let current = frames.at(-1)
  const beat = setInterval(() => tell("frame", current), 1_000)
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${below}/`,
    changes,
    frame: (frame) => {
      current = frame
      tell("frame", frame)
    },
    note: (note) => tell("note", note),
    close: () =>
      new Promise((resolve) => {
        clearInterval(beat)
        server.close(() => resolve())
        server.closeAllConnections()
      })
  }
}
