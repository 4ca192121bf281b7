/**
 * What `@effect-raft/web` is in a page, through the export condition `browser`. A development server does not
 * remove unused code, so with the full index it would send the server's modules to the browser, where they
 * fail to import `node:http`.
 */
export * as ApiError from "../ApiError.ts"
export * as MachineAtoms from "../MachineAtoms.ts"
export * as MachineHttp from "../MachineHttp.ts"
