/**
 * `npm run dev`: Vite serves the page with hot reload, and forwards the rest to a node that restarts on
 * edits.
 */
import { spawn } from "node:child_process"
import { createLogger, createServer } from "vite"

const pagePort = Number(process.env["PORT"] ?? 3000)
const nodePort = pagePort + 1
const proxy = { "^/(shop|session|servers)": { target: `http://127.0.0.1:${nodePort}`, ws: true } }

// The page reconnects while the node restarts, and Vite would print a stack trace for each attempt.
const logger = createLogger("info", { allowClearScreen: false })
const logError: typeof logger.error = (message, options) => {
  if (!/ws proxy.*ECONN(REFUSED|RESET)/s.test(message)) logger.error(message, options)
}
const vite = await createServer({
  customLogger: { ...logger, error: logError },
  server: { host: "127.0.0.1", port: pagePort, strictPort: true, proxy }
})
await vite.listen().catch((cause: Error) => {
  console.error(
    `${cause.message}. Stop the program that uses the port, or choose another with the variable PORT.`
  )
  process.exit(1)
})
vite.printUrls()

const node = spawn(process.execPath, ["--watch", "--watch-preserve-output", "src/dev-node.ts"], {
  stdio: "inherit",
  env: { ...process.env, PORT: `${nodePort}`, SERVERS: `http://127.0.0.1:${pagePort}` }
})
process.on("exit", () => node.kill())
