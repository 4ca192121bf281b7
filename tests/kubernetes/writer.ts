/**
 * Runs in a pod beside the release, because the test's machine may have no route to the cluster's Services.
 * It needs only Node.
 *
 * node writer.ts store|shop URL
 *
 * It makes ten writes a second, without retries. The test talks to it through the API server's proxy:
 * `/start` and `/stop` begin and end the writes, `/acknowledged` lists their keys, and `/report` reads the
 * data back.
 */
import { readFileSync } from "node:fs"
import * as Http from "node:http"
import * as Https from "node:https"

/** What has happened since `/start`. */
export interface Report {
  readonly acknowledged: number
  readonly failed: number
  readonly longestPauseMillis: number
  /** The acknowledged writes that the cluster does not have, also those from before `/start`. */
  readonly lost: ReadonlyArray<string>
}

const [kind, url] = process.argv.slice(2)
const isStore = kind === "store"
const read = (name: string) => readFileSync(`/tls/${name}`)
/** A connection stays at its pod, so it is replaced often enough to follow the Service. */
const pool = { keepAlive: true, timeout: 1000 }
const makeAgent = () =>
  isStore
    ? new Https.Agent({ ...pool, cert: read("tls.crt"), key: read("tls.key"), ca: read("ca.crt") })
    : new Http.Agent(pool)
let agent = makeAgent()
let cookie: string | undefined

const request = (method: string, path: string, body?: string) =>
  new Promise<string>((resolve, reject) => {
    const headers = isStore ? {} : { "content-type": "application/json", ...(cookie && { cookie }) }
    const options = { method, headers, agent, signal: AbortSignal.timeout(8000) }
    const call = (isStore ? Https : Http).request(url + path, options, (response) => {
      cookie ??= response.headers["set-cookie"]?.[0]?.split(";")[0]
      response.toArray().then((chunks) => {
        const text = Buffer.concat(chunks as Array<Buffer>).toString()
        return response.statusCode! < 300
          ? resolve(text)
          : reject(new Error(`${response.statusCode} ${text}`))
      }, reject)
    })
    call.on("error", reject).end(body)
  })

const write = (key: string) =>
  isStore
    ? request("PUT", `/kv/${key}`, "value")
    : request("POST", "/shop/Hold", JSON.stringify({ seat: key }))

const listKeys = async (): Promise<ReadonlyArray<string>> => {
  if (!isStore)
    return (JSON.parse(await request("GET", "/shop/Seats")) as Array<{ seat: string }>).map(
      ({ seat }) => seat
    )
  const keys: Array<string> = []
  let next: Record<string, string> | undefined = { prefix: "w" }
  while (next) {
    const query: string = new URLSearchParams({ ...next, keysOnly: "true" }).toString()
    const page = JSON.parse(await request("GET", `/kv?${query}`)) as {
      entries: Array<{ key: string }>
      next?: Record<string, string>
    }
    keys.push(...page.entries.map(({ key }) => key))
    next = page.next
  }
  return keys
}

/** The shop frees a seat after ten minutes. */
const keptMillis = isStore ? Infinity : 540_000
const sentMillis = new Map<string, number>()
const isKept = (key: string) => Date.now() - sentMillis.get(key)! < keptMillis
let counts = { acknowledged: 0, failed: 0, longestPauseMillis: 0 }
let lastMillis = 0
let writes = 0
let timer: NodeJS.Timeout | undefined

const endPause = () => {
  counts.longestPauseMillis = Math.max(counts.longestPauseMillis, Date.now() - lastMillis)
  lastMillis = Date.now()
}

const writeNext = async () => {
  if (++writes % 50 === 0) agent = makeAgent()
  const [key, nowMillis] = [`w${writes}`, Date.now()]
  try {
    await write(key)
    sentMillis.set(key, nowMillis)
    counts.acknowledged += 1
    endPause()
  } catch (error) {
    counts.failed += 1
    process.stdout.write(`${new Date().toISOString()} ${key}: ${String(error)}\n`)
  }
}

const routes: Record<string, () => Promise<Report | ReadonlyArray<string> | null>> = {
  "/acknowledged": () => Promise.resolve([...sentMillis.keys()].filter(isKept)),
  "/start": async () => {
    if (!isStore && cookie === undefined) await request("PUT", "/session")
    counts = { acknowledged: 0, failed: 0, longestPauseMillis: 0 }
    lastMillis = Date.now()
    timer ??= setInterval(() => void writeNext(), 100)
    return null
  },
  "/stop": () => {
    clearInterval(timer)
    timer = undefined
    endPause()
    return Promise.resolve(null)
  },
  "/report": async () => {
    const expected = [...sentMillis.keys()].filter(isKept)
    const found = new Set(await listKeys())
    return { ...counts, lost: expected.filter((key) => !found.has(key)) }
  }
}

Http.createServer(({ url: path }, response) => {
  routes[path!]!().then(
    (answer) => response.end(JSON.stringify(answer)),
    (error: Error) => response.writeHead(503).end(error.message)
  )
}).listen(8080)
