/** A node's web dashboard. */
export * as Dashboard from "./Dashboard.ts"
