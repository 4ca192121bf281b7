// A bundler for browsers loads `internal/browser.ts` instead of this file. Add a module there too if a page may use it.

/**
 * A failure that the contract has not declared. A page may import it.
 */
export * as ApiError from "./ApiError.ts"

/**
 * Live queries and commands as atoms, for a page.
 */
export * as MachineAtoms from "./MachineAtoms.ts"

/**
 * A contract as a group of an `HttpApi`. A page may import it, for the typed client.
 */
export * as MachineHttp from "./MachineHttp.ts"

/**
 * Serves a contract over HTTP and a WebSocket. Only on the server.
 */
export * as MachineWeb from "./MachineWeb.ts"

/**
 * Serves the built files of a page. Only on the server.
 */
export * as StaticFiles from "./StaticFiles.ts"

/**
 * An HTTP server that drains before its node stops. Only on the server.
 */
export * as WebServer from "./WebServer.ts"
