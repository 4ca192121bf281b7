/**
 * Attacks a web port on loopback for some seconds, and prints how many connections it has opened. Arguments:
 * the attack, the port, the seconds, and the cookies of its accounts. Without any, it invents cookies.
 */
import { createConnection, type Socket } from "node:net"
import { WebSocket } from "ws"
import * as PageSocket from "../../support/PageSocket.ts"

const [name, port, seconds, ...cookies] = process.argv.slice(2)
const cookieOf = (at: number) => cookies[at % cookies.length] ?? `session=invented${at}`
let opened = 0

/**
 * Keeps so many connections open. The server is expected to close them, so an error only leads to the next
 * one.
 */
const keepOpen = (count: number, pauseMillis: number, open: (at: number) => Socket | WebSocket) => {
  const again = (at: number) => {
    const connection = open(at)
    connection.on("error", () => {})
    connection.on("close", () => setTimeout(again, pauseMillis, at))
  }
  for (let at = 0; at < count; at++) again(at)
}

const connect = (request = "") => {
  const socket = createConnection(Number(port), "127.0.0.1", () => opened++).resume()
  socket.write(request)
  return socket
}

const toRequest = (at: number, line: string, body = "", length = Buffer.byteLength(body)) =>
  `${line} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\nCookie: ${cookieOf(at)}\r\nContent-Type: application/json\r\nContent-Length: ${length}\r\n\r\n${body}`

const openSocket = (at: number, path: string, onOpen: (webSocket: WebSocket, socket: Socket) => void) => {
  const webSocket = new WebSocket(`ws://127.0.0.1:${port}/${path}`, { headers: { cookie: cookieOf(at) } })
  return webSocket.on("upgrade", ({ socket }) =>
    webSocket.on("open", () => {
      opened++
      // The answers are dropped unparsed, so that this process takes little CPU time from the nodes.
      onOpen(webSocket, socket.removeAllListeners("data").resume())
    })
  )
}

/** 1 MiB of masked frames. */
const toBurst = (opcode: number, text: string) => {
  const frame = Buffer.from([0x80 | opcode, 0x80 | text.length, 0, 0, 0, 0, ...Buffer.from(text)])
  return Buffer.alloc(frame.length * Math.floor(2 ** 20 / frame.length), frame)
}

const attacks: Record<string, () => void> = {
  uploads: () =>
    keepOpen(600, 1000, (at) =>
      connect(toRequest(at, "POST /shop/Hold", "{".padEnd(at % 5 === 0 ? 900_000 : 1), 1_000_000))
    ),
  frames: () => {
    const unknown = '{"_tag":"Request","id":1,"tag":"None","payload":{}}'
    const bursts = [
      toBurst(1, "x"),
      toBurst(1, '{"_tag":"Ping"}'),
      toBurst(1, unknown),
      toBurst(9, ""),
      toBurst(10, "")
    ]
    keepOpen(40, 100, (at) =>
      openSocket(at, "shop", (_, socket) => socket.write(bursts[at % bursts.length]!))
    )
  },
  connections: () => keepOpen(2500, 1000, () => connect()),
  answers: () => {
    const resize = (bytes: number) => connect(toRequest(0, "POST /notes/Resize", JSON.stringify({ bytes })))
    const round = () => {
      resize(0)
      for (let at = 0; at < 4; at++)
        openSocket(at, "notes", (webSocket) => {
          webSocket.send(PageSocket.openStates)
          for (let id = 0; id < 250; id++)
            webSocket.send(PageSocket.toQuery(id, "Page", { text: `${at} ${id}` }))
          const acknowledging = setInterval(() => webSocket.send(PageSocket.acknowledgeStates), 100)
          webSocket.on("close", () => clearInterval(acknowledging))
          setTimeout(() => webSocket.terminate(), 9000)
        }).on("error", () => {})
      setTimeout(resize, 1500, 2_000_000)
    }
    round()
    setInterval(round, 10_000)
  },
  errors: () =>
    keepOpen(20, 20, (at) => {
      const text = `${opened}`.padEnd(5000, "x")
      const requests = [
        toRequest(at, "POST /notes/Throw", JSON.stringify({ text })),
        toRequest(at, `GET /notes/Broken?text=${text}`),
        toRequest(at, "POST /shop/Hold", '{"seat":"\\ud800\\u0000"}'),
        toRequest(at, `GET /%ff${text}`),
        `${text}\r\n\r\n`
      ]
      return connect(requests[at % requests.length])
    })
}

attacks[name!]!()
setTimeout(() => process.stdout.write(`${opened}\n`, () => process.exit(0)), 1000 * Number(seconds))
