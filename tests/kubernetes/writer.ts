/**
 * The client that writes to a release while a test disturbs it, and that later finds the acknowledged writes
 * that were lost. `Release.ts` runs it in a pod, because the test's host may have no route to the cluster's
 * Services. It needs only Node.
 *
 *     node writer.ts store|shop URL
 *
 * It makes ten writes a second, without retries, to the keys w1, w2 and so on. In the shop, a write holds the
 * seat of that name. The test controls it over HTTP, through the API server's proxy: `/start` and `/stop`
 * begin and end the writes, `/acknowledged` lists their keys, and `/report` reads the data back.
 */
import { readFileSync } from "node:fs"
import * as Http from "node:http"
import * as Https from "node:https"

/** What has happened since `/start`. */
export interface Report {
  readonly acknowledged: number
  readonly failed: number
  /** The longest time in which no write was acknowledged. */
  readonly longestPauseMillis: number
  /** The acknowledged writes that the cluster does not have, also those from before `/start`. */
  readonly lost: ReadonlyArray<string>
}

const [kind, url] = process.argv.slice(2)
const isStore = kind === "store"

const readTlsFile = (name: string) => readFileSync(`/tls/${name}`)
const agentOptions = { keepAlive: true, timeout: 1000 }
const makeAgent = () =>
  isStore
    ? new Https.Agent({
        ...agentOptions,
        cert: readTlsFile("tls.crt"),
        key: readTlsFile("tls.key"),
        ca: readTlsFile("ca.crt")
      })
    : new Http.Agent(agentOptions)

/**
 * A connection stays with the pod that accepted it. To follow changes of the Service's pods, the writer
 * replaces its agent, and so its connections, after this many writes. A new agent also reads the current
 * certificates.
 */
const writesPerAgent = 50
let agent = makeAgent()

/** The shop's session cookie, once a response has set it. */
let cookie: string | undefined

/** Sends a request to the release, and returns the body. Rejects unless the status is a success. */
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

const listSeats = async (): Promise<ReadonlyArray<string>> => {
  const seats = JSON.parse(await request("GET", "/shop/Seats")) as Array<{ seat: string }>
  return seats.map(({ seat }) => seat)
}

/** Reads the store's keys page by page. Each page but the last has the parameters for the next one. */
const listStoreKeys = async (): Promise<ReadonlyArray<string>> => {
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

/**
 * How long after a write its key must still exist. The shop frees a seat after ten minutes, so it is checked
 * only for nine.
 */
const keptMillis = isStore ? Infinity : 540_000

/** When each acknowledged write was sent, by its key. */
const sentMillisByKey = new Map<string, number>()

/** The keys of the acknowledged writes that must still exist. */
const listExpectedKeys = () =>
  [...sentMillisByKey.keys()].filter((key) => Date.now() - sentMillisByKey.get(key)! < keptMillis)

/** The numbers of the `Report`. Each `/start` resets them. */
let counts = { acknowledged: 0, failed: 0, longestPauseMillis: 0 }
/** When the current pause began: at the latest acknowledgement, or at `/start`. */
let pauseBeganMillis = 0
/** How many writes have been sent. It is never reset, so each write has a key of its own. */
let writes = 0
/** Sends the writes. It is set between `/start` and `/stop`. */
let timer: NodeJS.Timeout | undefined

const endPause = () => {
  counts.longestPauseMillis = Math.max(counts.longestPauseMillis, Date.now() - pauseBeganMillis)
  pauseBeganMillis = Date.now()
}

/** Writes the next key, and records the result. It never rejects. */
const writeNext = async () => {
  writes += 1
  if (writes % writesPerAgent === 0) agent = makeAgent()
  const key = `w${writes}`
  const sentMillis = Date.now()
  try {
    await write(key)
    sentMillisByKey.set(key, sentMillis)
    counts.acknowledged += 1
    endPause()
  } catch (error) {
    counts.failed += 1
    process.stdout.write(`${new Date().toISOString()} ${key}: ${String(error)}\n`)
  }
}

/** The requests with which the test controls the writer. Each answer is sent as JSON. */
const routes: Record<string, () => Promise<Report | ReadonlyArray<string> | null>> = {
  "/acknowledged": () => Promise.resolve(listExpectedKeys()),
  "/start": async () => {
    if (!isStore && cookie === undefined) await request("PUT", "/session")
    counts = { acknowledged: 0, failed: 0, longestPauseMillis: 0 }
    pauseBeganMillis = Date.now()
    // A write does not wait for the previous one, so the rate stays the same while the cluster is slow.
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
    const expected = listExpectedKeys()
    const found = new Set(isStore ? await listStoreKeys() : await listSeats())
    return { ...counts, lost: expected.filter((key) => !found.has(key)) }
  }
}

Http.createServer(({ url: path }, response) => {
  routes[path!]!().then(
    (answer) => response.end(JSON.stringify(answer)),
    (error: Error) => response.writeHead(503).end(error.message)
  )
}).listen(8080)
