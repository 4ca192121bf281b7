/**
 * The attacker of `strangers.e2e.test.ts`. It runs one attack on the web port of `node.ts` for some seconds,
 * prints how many connections it has opened, and exits. Meanwhile, the test checks that honest pages work.
 *
 * Usage: `node attack.ts <name in "attacks"> <port> <seconds> [cookie...]`
 *
 * Each cookie is the login of an account that the attacker owns. Without any, it sends invented cookies.
 */
import { createConnection, type Socket } from "node:net"
import { WebSocket } from "ws"
import * as PageSocket from "../../support/PageSocket.ts"

const [attackName, port, seconds, ...cookies] = process.argv.slice(2)

/** The cookie for the client with this number. The clients take turns with the accounts. */
const cookieOf = (client: number) =>
  cookies.length === 0 ? `session=invented${client}` : cookies[client % cookies.length]!

/** How many connections have been established so far. */
let openedCount = 0

/** The server is expected to refuse and reset connections, so an error must not end this process. */
const ignoreError = () => {}

/**
 * Runs `clientCount` clients, which are numbered from 0. Each opens a connection, and opens another one
 * `pauseMillis` after the previous one has closed.
 */
const keepOpen = (
  { clientCount, pauseMillis }: { readonly clientCount: number; readonly pauseMillis: number },
  open: (client: number) => Socket | WebSocket
) => {
  const runClient = (client: number) => {
    const connection = open(client)
    connection.on("error", ignoreError)
    connection.on("close", () => setTimeout(() => runClient(client), pauseMillis))
  }
  for (let client = 0; client < clientCount; client++) runClient(client)
}

/** Opens a TCP connection, sends this text, and discards whatever the server answers. */
const connect = (request = "") => {
  const socket = createConnection(Number(port), "127.0.0.1", () => {
    openedCount += 1
  })
  socket.resume()
  socket.write(request)
  return socket
}

/** The text of a request for a route such as "GET /". It may announce a longer body than it has. */
const toRequest = (client: number, route: string, body = "", announcedBytes = Buffer.byteLength(body)) =>
  [
    `${route} HTTP/1.1`,
    "Host: 127.0.0.1",
    "Connection: close",
    `Cookie: ${cookieOf(client)}`,
    "Content-Type: application/json",
    `Content-Length: ${announcedBytes}`,
    "",
    body
  ].join("\r\n")

/** Opens a WebSocket. `onOpen` also gets the TCP socket below it, to which it can write raw frames. */
const openWebSocket = (
  client: number,
  path: string,
  onOpen: (webSocket: WebSocket, socket: Socket) => void
) => {
  const webSocket = new WebSocket(`ws://127.0.0.1:${port}/${path}`, { headers: { cookie: cookieOf(client) } })
  return webSocket.on("upgrade", ({ socket }) =>
    webSocket.on("open", () => {
      openedCount += 1
      // The answers are dropped unparsed, so that this process takes little CPU time from the nodes.
      socket.removeAllListeners("data").resume()
      onOpen(webSocket, socket)
    })
  )
}

/** The types of WebSocket frames (RFC 6455, section 5.2). */
const opcodes = { text: 1, ping: 9, pong: 10 }

/** About 1 MiB of copies of one WebSocket frame. `text` must be ASCII, and shorter than 126 characters. */
const toBurst = (opcode: number, text: string) => {
  const isFinal = 0x80
  const isMasked = 0x80
  // A client must mask its frames, and a mask of zeros leaves the text as it is.
  const mask = [0, 0, 0, 0]
  const frame = Buffer.from([isFinal | opcode, isMasked | text.length, ...mask, ...Buffer.from(text)])
  const copies = Math.floor(2 ** 20 / frame.length)
  return Buffer.alloc(copies * frame.length, frame)
}

/**
 * Ties up memory with uploads that never finish. Each announces 1 MB. Every fifth client sends most of that,
 * and the others send a single byte.
 */
const stallUploads = () =>
  keepOpen({ clientCount: 600, pauseMillis: 1000 }, (client) => {
    const sentBytes = client % 5 === 0 ? 900_000 : 1
    return connect(toRequest(client, "POST /shop/Hold", "{".padEnd(sentBytes), 1_000_000))
  })

/** Keeps the event loop busy with tiny frames: invalid JSON, pings, calls of an unknown RPC, and pongs. */
const floodWithFrames = () => {
  const bursts = [
    toBurst(opcodes.text, "x"),
    toBurst(opcodes.text, '{"_tag":"Ping"}'),
    toBurst(opcodes.text, '{"_tag":"Request","id":1,"tag":"None","payload":{}}'),
    toBurst(opcodes.ping, ""),
    toBurst(opcodes.pong, "")
  ]
  keepOpen({ clientCount: 40, pauseMillis: 100 }, (client) =>
    openWebSocket(client, "shop", (_, socket) => socket.write(bursts[client % bursts.length]!))
  )
}

/** Opens more silent connections than the 2048 files that the test allows a node to have open. */
const exhaustConnections = () => keepOpen({ clientCount: 2500, pauseMillis: 1000 }, () => connect())

/**
 * Makes a node owe 2 GB of answers at once. Every ten seconds, it adds 1000 live queries while their answers
 * are empty, and then lets each answer grow to 2 MB with a single command.
 */
const inflateAnswers = () => {
  const setAnswerSize = (bytes: number) =>
    connect(toRequest(0, "POST /notes/Resize", JSON.stringify({ bytes })))

  const addLiveQueries = (client: number, webSocket: WebSocket) => {
    webSocket.send(PageSocket.openStates)
    // Each query has a different input, so that the node cannot share one answer among them.
    for (let id = 0; id < 250; id++)
      webSocket.send(PageSocket.toQuery(id, "Page", { text: `${client} ${id}` }))
    // The server sends further results only when the earlier ones are acknowledged.
    const acknowledging = setInterval(() => webSocket.send(PageSocket.acknowledgeStates), 100)
    webSocket.on("close", () => clearInterval(acknowledging))
    // The socket closes before the next round begins.
    setTimeout(() => webSocket.terminate(), 9000)
  }

  const runRound = () => {
    setAnswerSize(0)
    for (let client = 0; client < 4; client++)
      openWebSocket(client, "notes", (webSocket) => addLiveQueries(client, webSocket)).on(
        "error",
        ignoreError
      )
    setTimeout(() => setAnswerSize(2_000_000), 1500)
  }
  runRound()
  setInterval(runRound, 10_000)
}

/** Tries to fill the log with errors, most of which contain a long text that keeps changing. */
const provokeErrors = () =>
  keepOpen({ clientCount: 20, pauseMillis: 20 }, (client) => {
    const text = `${openedCount}`.padEnd(5000, "x")
    const requests = [
      // A command and a query whose handlers throw the text.
      toRequest(client, "POST /notes/Throw", JSON.stringify({ text })),
      toRequest(client, `GET /notes/Broken?text=${text}`),
      // A seat with a lone surrogate and a NUL in its name.
      toRequest(client, "POST /shop/Hold", '{"seat":"\\ud800\\u0000"}'),
      // A path that cannot be decoded.
      toRequest(client, `GET /%ff${text}`),
      // Something that is not HTTP.
      `${text}\r\n\r\n`
    ]
    return connect(requests[client % requests.length])
  })

const attacks: Record<string, () => void> = {
  uploads: stallUploads,
  frames: floodWithFrames,
  connections: exhaustConnections,
  answers: inflateAnswers,
  errors: provokeErrors
}

attacks[attackName!]!()
// No attack ends by itself.
setTimeout(() => process.stdout.write(`${openedCount}\n`, () => process.exit(0)), 1000 * Number(seconds))
