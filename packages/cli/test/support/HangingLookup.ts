/**
 * Imitates a name server that never answers, for name-lookups.process.test.ts. That test loads this module
 * into the CLI's process before the CLI's own modules (`node --import`).
 *
 * A lookup of `dead.test` then never ends, and blocks a thread of Node's pool, as a pending getaddrinfo does.
 * Each such lookup writes "[lookup]" to standard error, so that the test can count them. Other names are
 * resolved as usual.
 *
 * The environment variable HANGING_PIPE must be the path of a named pipe that nobody opens for writing.
 */
import Dns from "node:dns"
import * as Fs from "node:fs"

const hangingName = "dead.test"

const startHangingLookup = (): void => {
  process.stderr.write("[lookup]")
  // Opening a named pipe blocks a thread of the pool until there is a writer.
  Fs.open(process.env["HANGING_PIPE"] ?? "", "r", () => undefined)
  // When it exits, the CLI recognizes a pending lookup by this entry in the list of active resources.
  const resources = process.getActiveResourcesInfo()
  process.getActiveResourcesInfo = () => [...resources, "GetAddrInfoReqWrap"]
}

const realLookup = Dns.lookup
Object.assign(Dns, {
  lookup: (...args: Parameters<typeof realLookup>) =>
    args[0] === hangingName ? startHangingLookup() : realLookup(...args)
})

const realPromiseLookup = Dns.promises.lookup
Object.assign(Dns.promises, {
  // `startHangingLookup` ignores the `resolve` and `reject` that it is given, so the promise never settles.
  lookup: (...args: Parameters<typeof realPromiseLookup>) =>
    args[0] === hangingName ? new Promise(startHangingLookup) : realPromiseLookup(...args)
})
