// A bundler for browsers loads `internal/browser.ts` instead of this file. Add a module there too if a page
// may use it.

/**
 * A failure that the contract does not declare. A page may import it.
 */
export * as ApiError from "./ApiError.ts"

/**
 * Live queries and commands as atoms, for a page.
 */
export * as MachineAtoms from "./MachineAtoms.ts"

/**
 * A contract as an `HttpApi` group. A page may import it, for the typed client.
 */
export * as MachineHttp from "./MachineHttp.ts"

/**
 * Serves a contract over HTTP and a WebSocket. Server only.
 */
export * as MachineWeb from "./MachineWeb.ts"

/**
 * Serves a page's built files. Server only.
 */
export * as StaticFiles from "./StaticFiles.ts"

/**
 * An HTTP server that drains before its node stops. Server only.
 */
export * as WebServer from "./WebServer.ts"
