/**
 * Keeps an unresponsive name server from blocking the process. A getaddrinfo call cannot be cancelled, and
 * holds one of two threads for up to half a minute.
 */
import Dns from "node:dns"
import * as Net from "node:net"

/**
 * Makes all sockets of the process share one pending lookup per name, as the TCP transports do. It replaces
 * `dns.lookup`, because `fetch` has no option for it.
 */
export const share = (): void => {
  const original = Dns.lookup
  const lookup: Net.LookupFunction = (host, options, callback) => {
    // Sockets pass an object, and need no thread for an IP address.
    if (typeof options !== "object" || Net.isIP(host) > 0) return original(host, options, callback)
    // Loaded here, so that a command with only IP addresses does not pay for it. If an upgrade has removed
    // the module by now, the lookup is merely not shared.
    void import("./SocketLookup.ts").then(
      ({ lookupForSocket }) => lookupForSocket(host, options, callback),
      () => original(host, options, callback)
    )
  }
  Dns.lookup = lookup as typeof Dns.lookup
}

/**
 * The last "exit" listener. Node waits for its threads before it exits, so while a lookup is pending, the
 * process replaces itself with one that only exits with the same code. Windows cannot do that, and waits.
 */
export const abandon = (): void => {
  if (!process.getActiveResourcesInfo().includes("GetAddrInfoReqWrap") || process.platform === "win32") return
  const exit = `process.exitCode = ${Number(process.exitCode ?? 0)}`
  process.execve?.(process.execPath, [process.execPath, "-e", exit], { ...process.env, NODE_OPTIONS: "" })
}
