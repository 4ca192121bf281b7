/**
 * Loaded into a command before its own modules (`node --import`): a lookup of `dead.test` blocks a thread of
 * the pool for ever, as getaddrinfo does without a name server, and is counted on standard error.
 */
import Dns from "node:dns"
import * as Fs from "node:fs"

const hang = (): void => {
  process.stderr.write("[lookup]")
  // Opening a named pipe blocks until there is a writer.
  Fs.open(process.env["HANGING_PIPE"] ?? "", "r", () => undefined)
  const resources = process.getActiveResourcesInfo()
  process.getActiveResourcesInfo = () => [...resources, "GetAddrInfoReqWrap"]
}

const { lookup } = Dns
const promised = Dns.promises.lookup
Object.assign(Dns, {
  lookup: (...args: Parameters<typeof lookup>) => (args[0] === "dead.test" ? hang() : lookup(...args))
})
Object.assign(Dns.promises, {
  lookup: (...args: Parameters<typeof promised>) =>
    args[0] === "dead.test" ? new Promise(hang) : promised(...args)
})
