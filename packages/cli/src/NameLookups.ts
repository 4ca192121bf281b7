/**
 * Keeps an unresponsive name server from blocking the CLI's process. `Program` installs both measures.
 *
 * Node resolves host names with getaddrinfo, for which a process has two threads. A call cannot be cancelled,
 * and holds its thread for up to half a minute. Repeated attempts to reach one such name would occupy both
 * threads, so that no other name could be resolved; {@link share} prevents that. A pending call would also
 * delay the exit of the process; {@link abandon} prevents that.
 */
import Dns from "node:dns"
import * as Net from "node:net"

/**
 * Makes all sockets of the process share one pending lookup per name, as the TCP transports do. It replaces
 * the global `dns.lookup`, because `fetch` has no option for another lookup function.
 */
export const share = (): void => {
  const original = Dns.lookup
  const lookup: Net.LookupFunction = (host, options, callback) => {
    // A socket always passes an options object, so any other call is left alone. An IP address needs no
    // thread.
    if (typeof options !== "object" || Net.isIP(host) > 0) return original(host, options, callback)
    // The module is loaded only now, so that a subcommand that is given only IP addresses doesn't pay for it.
    // The import can fail if an upgrade of the CLI has removed the file since this process started. The
    // lookup then still works, but is not shared.
    void import("./SocketLookup.ts").then(
      ({ lookupForSocket }) => lookupForSocket(host, options, callback),
      () => original(host, options, callback)
    )
  }
  Dns.lookup = lookup as typeof Dns.lookup
}

/**
 * Lets the process exit although a lookup is pending. Node would wait for the lookup's thread, so this
 * replaces the process with a new Node that does nothing but exit with the same code. Windows cannot replace
 * a process, and waits.
 *
 * This must be the last "exit" listener, because nothing runs after the process has been replaced.
 */
export const abandon = (): void => {
  const isLookupPending = process.getActiveResourcesInfo().includes("GetAddrInfoReqWrap")
  if (!isLookupPending || process.platform === "win32") return
  const script = `process.exitCode = ${Number(process.exitCode ?? 0)}`
  // NODE_OPTIONS could make the new process load other code before the script.
  process.execve?.(process.execPath, [process.execPath, "-e", script], { ...process.env, NODE_OPTIONS: "" })
}
