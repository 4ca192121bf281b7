/** The web page of a node. */
export * as Dashboard from "./Dashboard.ts"
